// The commands that the Helm chart in container/helm runs in its hooks and pods, because the image has no shell.

import EtcdBase
package import EtcdClient
package import EtcdCommandLineKit
import EtcdDataDirectory
import EtcdFileIO
import EtcdHTTPClient
import EtcdRestore
import EtcdThreads
import NIOHTTP1

package enum KubernetesCommand {
    /// Makes the settings of a client from the program's global flags.
    package typealias ClientSettings = @Sendable (Invocation) throws -> ClientConfiguration

    package static func command(_ settings: @escaping ClientSettings) -> Command {
        Command(
            "kubernetes", "<subcommand>", "Commands that the Helm chart runs in its hooks and pods",
            commands: [checkVolume, copyBackup, enableAuth(settings), prepare(settings), recordCluster, switchData],
            group: "cluster maintenance")
    }

    private static let releaseFlags = [
        Flag("domain", nil, .string, "", "the domain of the pods' host names"),
        Flag("root-password-file", nil, .string, "", "a file with the password of root, which is used without --cert"),
        Flag("step-timeout", nil, .duration, "4m", "how long to wait for one step"),
    ]

    private static func prepare(_ settings: @escaping ClientSettings) -> Command {
        Command(
            "prepare",
            "<statefulSet> [options]",
            "Removes members or restores the cluster, before Helm applies a release",
            long: """
                Removes the pods that exceed --members and --read-replicas, one at a time: removes the member, lowers the replicas of the
                StatefulSet, and deletes the volume. Also deletes the volumes of removed members whose pods are to run again.

                With --restore, stops all pods and makes a new cluster instead. That happens once for each ID, and is refused while
                a quorum answers. If the command was interrupted, repeat it.
                """,
            example: "  etcdctl kubernetes prepare etcd --domain=etcd-peers.default.svc.cluster.local --members=3",
            flags: releaseFlags + [
                Flag("members", nil, .int, "0", "the number of voters that the release will have"),
                Flag("read-replicas", nil, .int, "0", "the number of read replicas that the release will have"),
                Flag("restore", nil, .string, "", "the ID of a restore"),
                Flag("survivor", nil, .int, "0", "restore from the volume of the pod with this ordinal, and not from a backup"),
                Flag("claim-template", nil, .string, "", "the claim to create for a restore if there is none, as JSON"),
                Flag("pod-templates", nil, .string, "", "templates of the check, restore and switch pods, as JSON"),
                Flag("check-volumes", nil, .bool, "", "skip the restore if one of the volumes records it as done"),
                Flag("rollback", nil, .bool, "", "never restore, and refuse this ID from now on unless it is done"),
            ]
        ) { call in
            let most = Int64(ReleaseState.Group.placesMax)
            for (flag, range) in [("members", 1...most), ("read-replicas", 0...most), ("survivor", 0...most - 1)]
            where !range.contains(call.int(flag)) {
                throw badArguments("--\(flag) must be from \(range.lowerBound) to \(range.upperBound)")
            }
            let (id, survivor) = (call.string("restore"), call.changed.contains("survivor") ? Int(call.int("survivor")) : nil)
            if id.isEmpty, survivor != nil { throw badArguments("--survivor requires --restore") }
            let release = try ChartRelease(call, settings)
            var restore = try ReleaseRestore(release)
            let request: RestoreRequest? = id.isEmpty ? nil : RestoreRequest(id: id, survivor: survivor, isRollback: call.bool("rollback"))
            try await HookLife(release).run {
                if try await !restore.run(request) { try await release.prepareScaling() }
                var patience = Patience(call)
                try await patience.retrying("Leaving the replicas to Helm") { try await release.disownReplicas() }
            }
            Terminal.out(ScalingStep.done.text + ".\n")
        }

    }

    private static func enableAuth(_ settings: @escaping ClientSettings) -> Command {
        Command(
            "enable-auth",
            "<statefulSet> [options]",
            "Waits for a quorum, gives root its password, and enables authentication",
            example: "  etcdctl kubernetes enable-auth etcd --domain=etcd-peers.default.svc.cluster.local --root-password-file=password",
            flags: releaseFlags
        ) { call in
            let release = try ChartRelease(call, settings)
            try await HookLife(release).run(release.enableAuthentication)
        }
    }

    private static let recordCluster: Command = Command(
        "record-cluster",
        "<statefulSet>",
        "Waits for a ready pod, and then forbids the release to bootstrap another cluster",
        example: "  etcdctl kubernetes record-cluster etcd"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("the name of the members' StatefulSet is missing") }
        try await ClusterRecorder(api: KubernetesAPI(), name: call.arguments[0]).run()
    }

    private static let recordFlag: Flag = Flag("record", nil, .string, "", "the file that records this restore on the volume")

    private static let checkVolume: Command = Command(
        "check-volume",
        "<dataDirectory> [options]",
        "Exits with \(VolumeWorker.foundRecordCode) if a volume has data from after a restore",
        example: "  etcdctl kubernetes check-volume /var/lib/etcd/data --record=/var/lib/etcd/done.restore.1",
        flags: [
            recordFlag,
            Flag("restored", nil, .string, "", "the folder of restored data directories, from which interrupted ones are deleted"),
            Flag("token", nil, .string, "", "the data directory in that folder to keep"),
        ]
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("the data directory is missing") }
        if call.string("record").isEmpty { throw badArguments("--record is missing") }
        let (disk, restored) = (POSIXFileSystem(), call.string("restored"))
        // They would leave no room for the next try.
        for token in try !restored.isEmpty && disk.exists(restored) ? disk.list(restored) : []
        where parsePaddedHexadecimal(token[...]) != nil && token != call.string("token") {
            try disk.removeTree(join(restored, token))
        }
        guard try MemberDirectory(DataDirectory(call.arguments[0]), disk).hasTaken(record: call.string("record")) else { return }
        throw CommandExit(VolumeWorker.foundRecordCode, "\(call.string("record")) shows that this restore is done")
    }

    private static let switchData = Command(
        "switch-data",
        "<dataDirectory> [options]",
        "Sets the data of a stopped member aside, and puts restored data in their place",
        long: "The restored member serves clients when a majority of its --initial-cluster has joined it.",
        example: "  etcdctl kubernetes switch-data /var/lib/etcd/data --restored=/var/lib/etcd/restored --token=00c0ffee00c0ffee",
        flags: [
            Flag("restored", nil, .string, "", "the folder of restored data directories, which is deleted afterwards"),
            Flag("token", nil, .string, "", "the data directory in that folder to take (default: none, so that the member joins)"),
            Flag("require-auth", nil, .bool, "", "the restored cluster enables authentication before it serves clients"),
            recordFlag,
        ]
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("the data directory is missing") }
        if call.string("restored").isEmpty { throw badArguments("--restored is missing") }
        let files = MemberDirectory(DataDirectory(call.arguments[0]), POSIXFileSystem())
        let restored = call.string("token").isEmpty ? nil : DataDirectory(call.string("restored") + "/" + call.string("token"))
        let record = call.string("record").isEmpty ? nil : call.string("record")
        for move in try files.take(restored, record: record, needsAuthentication: call.bool("require-auth")) {
            Terminal.out("Moved \(move.from) to \(move.to).\n")
        }
        try files.disk.removeTree(call.string("restored"))
    }

    /// As long as a member lets its `--backup-command` run.
    private static let copyTimeout = Duration.seconds(3600)

    private static let copyBackup = Command(
        "copy-backup",
        "<folder> <file> <remote> [options]",
        "Lets the sidecar `rclone rcd` copy a file of the backup",
        long: "Sends the request to 127.0.0.1, with the credentials in RCLONE_RC_USER and RCLONE_RC_PASS, and waits for the copy.",
        example: "  etcd --backup-to=/backup --backup-command='etcdctl kubernetes copy-backup /backup %f remote:etcd'",
        flags: [Flag("port", nil, .int, "5572", "the port of rclone")]
    ) { call in
        guard call.arguments.count == 3 else { throw badArguments("copy-backup takes a folder, the name of a file in it, and a remote") }
        let (folder, file, remote) = (call.arguments[0], call.arguments[1], call.arguments[2])
        let variables = ProcessEnvironment.variables
        let credentials = Base64.encode(Bytes("\(variables["RCLONE_RC_USER"] ?? ""):\(variables["RCLONE_RC_PASS"] ?? "")"))
        let request = JSONValue.object([
            "srcFs": .string(folder), "srcRemote": .string(file), "dstFs": .string(remote), "dstRemote": .string(file),
        ])
        let rclone = HTTPEndpoint(host: "127.0.0.1", port: Int(call.int("port")))
        let headers: HTTPHeaders = ["Authorization": "Basic \(credentials)", "Content-Type": "application/json"]
        let response: PeerResponse
        do {
            response = try await rclone.send("POST", "/operations/copyfile", headers: headers, body: request, timeout: copyTimeout)
        } catch {
            throw CommandExit(error).wrapped { "rclone does not answer at port \(rclone.port): \($0)" }
        }
        guard response.status != 200 else { return }
        let reason = (try? JSONValue(parsing: response.body))?["error"]?.string ?? response.body.description.trimmingWhiteSpace
        throw CommandExit(ExitCode.error, "rclone has not copied \(file): \(reason)")
    }
}
