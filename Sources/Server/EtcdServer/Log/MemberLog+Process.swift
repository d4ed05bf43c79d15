// Log lines about the process of a member: its limits, its bucket, and its end.

import EtcdAdmission
import EtcdBackup
import EtcdFileIO
import EtcdServerConfiguration
import EtcdServerLog

extension MemberLog {
    func announceMemoryLimit() {
        let budget: MemoryBudget = configuration.requests.memory
        let text: String = budget.limitBytes == nil ? "no memory limit applies; --memory-limit sets one" : "a memory limit applies"
        logger.info(text, fields(of: budget))
    }

    func writeMemoryLimit(_ budget: MemoryBudget) { logger.info("the memory limit has changed", fields(of: budget)) }

    private func fields(of budget: MemoryBudget) -> [LogField] {
        var fields: [LogField] = [.int("memory-limit-bytes", budget.limitBytes ?? 0)]
        if let limit = budget.limitBytes {
            fields.append(.string("from", configuration.namesMemoryLimit(limit) ? "--memory-limit" : "cgroup"))
        }
        if budget.sizingBytes < budget.limitBytes ?? .max { fields.append(.int("memory-high-bytes", budget.sizingBytes)) }
        return fields
    }

    func writeProcessorLimit(_ count: Int) {
        logger.info("the CPU limit has changed", [.int("processors", count)])
        let threads = configuration.requests.clientLoops
        let wanted = configuration.requests.clientLoops(processors: count)
        guard wanted > threads else { return }
        logger.info("restart this member to get more threads for clients", [.int("threads", threads), .int("after-restart", wanted)])
    }

    func writeRemoved() {
        logger.warn("server error", [.error("the member has been permanently removed from the cluster")])
        logger.warn("data-dir used by this member must be removed")
    }

    func writeFailure(_ reason: String, remedy: String?) {
        let ofFullDisk = "Enlarge the volume, or remove other programs' files from it, and start the member again. Or replace the member"
        let text: String? = reason.contains("no space left on device") ? ofFullDisk : remedy
        let advice: [LogField] = text.map { [.string("remedy", $0)] } ?? []
        logger.fatal("the member stops: \(reason)", [localID] + advice)
    }

    func writeKeyIndexNotSaved(_ error: FileError) {
        logger.warn("failed to write the key index, so the next start takes longer", [.error(error)])
    }
}

extension ServerLogger {
    func write(bucketWarning text: String, cause: BucketError) { warn(text, [.error(cause)]) }
}
