// defrag: rewrites a stopped member's database without its free pages.

import EtcdBBolt
import EtcdBackend
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdRestore
import EtcdServerLog

enum DefragCommand {
    static let command = Command(
        "defrag",
        "",
        "Defragments the storage of the etcd",
        flags: [Flag("data-dir", nil, .string, "", "Required. Defragments a data directory not in use by etcd.")]
    ) { call in
        try require(["data-dir"], call)
        let directory = call.string("data-dir")
        do throws(CommandExit) {
            try run(DataDirectory(directory), call)
        } catch {
            guard let message = error.message, error.code == ExitCode.error else { throw error }
            throw failure("Failed to defragment etcd data[\(directory)] (\(message))")
        }
    }

    private static func run(_ directory: DataDirectory, _ call: Invocation) throws(CommandExit) {
        try requireFile(directory.database)
        let start = ContinuousClock.now
        var committer = try openBackend(directory.database, call) { () throws(BBoltError) in
            try Committer(path: directory.database, fileSystem: OwnerKeepingDisk())
        }
        // A copy has sound pages whatever it was made from, and would hide the damage from later checks.
        if let damage = directory.damage(committer.beginRead(), call).first {
            let remedy = Remedy(.databaseDamaged, Circumstances(directory, committer.beginRead()))
            throw failure("\(directory.database) is damaged, and was not copied: \(damage). What to do: \(remedy.line)")
        }
        let before = committer.statistics
        ConsoleLog.info(
            "defragmenting",
            [
                "path": .text(directory.database), "current-db-size-bytes": .number(Int64(before.sizeBytes)),
                "current-db-size": .text(humanizedBytes(before.sizeBytes)),
                "current-db-size-in-use-bytes": .number(Int64(before.sizeInUseBytes)),
                "current-db-size-in-use": .text(humanizedBytes(before.sizeInUseBytes)),
            ]
        )
        let after: DatabaseStatistics
        do throws(BBoltError) {
            let copy = directory.database + ".tmp.\(committer.lastBatch)"
            let measure: @Sendable () -> UInt64 = { writtenBytes(copy) ?? 0 }
            after = try Progress.show("defragmenting", total: before.sizeInUseBytes, measure: measure) { (_) throws(BBoltError) in
                try committer.defragment().statistics
            }
        } catch {
            throw failure(bboltText(error))
        }
        committer.close()
        let (seconds, attoseconds) = (ContinuousClock.now - start).components
        let took = GoDuration(nanoseconds: seconds * 1_000_000_000 + attoseconds / 1_000_000_000)
        ConsoleLog.info(
            "finished defragmenting directory",
            [
                "path": .text(directory.database),
                "current-db-size-bytes-diff": .number(Int64(after.sizeBytes) - Int64(before.sizeBytes)),
                "current-db-size-bytes": .number(Int64(after.sizeBytes)),
                "current-db-size": .text(humanizedBytes(after.sizeBytes)),
                "current-db-size-in-use-bytes-diff": .number(
                    Int64(after.sizeInUseBytes) - Int64(before.sizeInUseBytes)
                ),
                "current-db-size-in-use-bytes": .number(Int64(after.sizeInUseBytes)),
                "current-db-size-in-use": .text(humanizedBytes(after.sizeInUseBytes)), "took": .text(took.description),
            ]
        )
    }
}
