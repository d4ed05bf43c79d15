// Flags and variables beside a configuration file.

import EtcdServerLog
import Testing

@testable import EtcdServerConfiguration

@Suite struct OwnSettingsTests {
    @Test func oursTakeEffectAndEtcdsDoNot() throws {
        let (configuration, lines) = try run(
            ["--config-file=f", "--backup-to=b", "--name=flag", "--initial-cluster-state=auto"],
            environment: ["ETCD_BACKUP_KEY_FILE": "k", "ETCD_DATA_DIR": "variable"], file: "name: m\ndata-dir: d\n"
        )
        #expect(lines.contains { $0.level == .warn && $0.fields == [.strings("settings", ["--name", "ETCD_DATA_DIR"])] })
        #expect(configuration.backup.directory == "b" && configuration.backup.keyFile == "k")
        #expect(configuration.cluster.initialClusterState == .auto)
        #expect(configuration.name == "m" && configuration.dataDirectory == "d")
        let existing = try run(["--config-file=f", "--initial-cluster-state=existing"], file: "").configuration
        #expect(existing.cluster.initialClusterState == .new)
    }

    @Test func contradictionsStopTheStart() throws {
        let file = "backup-to: a\n"
        #expect(try fail(["--config-file=f", "--backup-to=b"], file: file).message.hasPrefix("--backup-to contradicts backup-to in f"))
        #expect(
            try fail(["--config-file=f", "--backup-to=b"], environment: ["ETCD_BACKUP_TO": "c"], file: "").message
                .hasPrefix("ETCD_BACKUP_TO contradicts --backup-to"))
        #expect(try run(["--config-file=f", "--backup-to=a"], file: file).configuration.backup.directory == "a")
        #expect(try fail(["--config-file=f"], environment: ["ETCD_BACKUP_KEEP": "x"], file: file).message.contains("ETCD_BACKUP_KEEP"))
    }
}
