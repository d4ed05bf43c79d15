// Large responses that have to be built whole, within a limit of memory. A read first gets a small allowance, and beyond it only
// measures. It then waits until there is room for what it has measured, and begins again.

import EtcdAdmission
import EtcdBase
import EtcdMVCC

extension AdmissionControl {
    /// For a read whose size is not known.
    func firstAllowance(for writer: any ResponseWriter) -> ResponseAllowance {
        ResponseAllowance(
            bytes: responseBytesMax.map { min(memory.responses.limit.total, $0 / Limits.largeCalls / writer.responseCopies) } ?? .max)
    }

    /// How much of a list is built at once. What follows is read twice, which takes longer unless the list is very large.
    func wholeResponseBytes(for writer: any ResponseWriter) -> Int {
        max(Limits.wholeResponseBytesMin, min(memory.responses.limit.total / 8, Limits.wholeResponseBytesMax) / writer.responseCopies)
    }

    /// - Parameter neededBytes: what the last attempt has found; a sorted or filtered read may need more.
    /// - Returns: nil if the response could never fit.
    func allowance(after last: ResponseAllowance, neededBytes: Int, for writer: any ResponseWriter) -> ResponseAllowance? {
        let most: Int = (responseBytesMax ?? .max) / writer.responseCopies
        guard neededBytes <= most else { return nil }
        // The store changes between two attempts.
        return ResponseAllowance(bytes: min(most, max(neededBytes + neededBytes / 16, 2 * last.bytes)), expectedBytes: neededBytes)
    }

    /// Counts a response that could never fit, for the metrics and the log.
    func refusedResponse(of caller: CallerName, _ memory: inout MemoryUse) {
        memory.refusedReads += 1
        meter.refuse(caller, for: .responseMemory)
    }

    /// - Parameter bytes: 0 if the size is not known.
    func hasRoom(forResponse bytes: Int, of writer: any ResponseWriter) -> Bool {
        guard let most = responseBytesMax, memory.responses.bytes > 0 else { return true }
        return memory.responses.bytes + max(bytes, firstAllowance(for: writer).bytes) * writer.responseCopies <= most
    }
}
