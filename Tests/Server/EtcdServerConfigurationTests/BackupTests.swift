// The settings of continuous backups, and how the command for finished files is split into words.
import EtcdGoCompatibility
import EtcdServerConfiguration
import Testing

@Suite struct BackupTests {
    @Test func thereAreNoBackupsByDefault() throws {
        let backup = try run([]).configuration.backup
        #expect(!backup.isEnabled)
        #expect(backup.interval == .hours(24))
        #expect(backup.snapshotsKept == 7)
        #expect(backup.command == nil)
    }

    @Test func settingsCanBeFlagsVariablesOrKeys() throws {
        let flags = ["--backup-to=/b", "--backup-every=1h", "--backup-keep=3", "--backup-command=cp %p /c", "--backup-key-file=k"]
        let variables = [
            "ETCD_BACKUP_TO": "/b", "ETCD_BACKUP_EVERY": "1h", "ETCD_BACKUP_KEEP": "3", "ETCD_BACKUP_COMMAND": "cp %p /c",
            "ETCD_BACKUP_KEY_FILE": "k",
        ]
        let file = "backup-to: /b\nbackup-every: 3600000000000\nbackup-keep: 3\nbackup-command: cp %p /c\nbackup-key-file: k\n"
        let backup = try run(flags).configuration.backup
        #expect(backup.isEnabled)
        #expect(backup.interval == .hours(1))
        #expect(backup.command?.arguments(path: "/b/x", name: "x") == ["cp", "/b/x", "/c"])
        #expect(try run([], environment: variables).configuration.backup == backup)
        #expect(try run(["--config-file", "f"], file: file).configuration.backup == backup)
        #expect(try run(["--config-file", "f"], file: "backup-every: 12h\n").configuration.backup.interval == .hours(12))
        #expect(try fail(["--config-file", "f"], file: "backup-every: 86400\n").message.contains("at least 1s (set to 86.4µs)"))
    }

    @Test(arguments: [
        ("remote:etcd", true), ("backup@host:/etcd", true), ("~/backup", true), ("$HOME/backup", true), ("./remote:etcd", false),
        ("/backup/12:00", false), ("backup", false), ("s3:/bucket", true), ("s3://bucket", false),
    ])
    func aDirectoryThatLooksLikeSomethingElseIsRefused(directory: String, isRefused: Bool) throws {
        if isRefused { #expect(try fail(["--backup-to=\(directory)"]).message.hasSuffix("put ./ before it")) }
        let meant = isRefused ? "./" + directory : directory
        #expect(try run(["--backup-to=\(meant)"]).configuration.backup.directory == meant)
    }

    @Test func blanksInOurListsAreIgnored() throws {
        let flags = ["--name=m2", "--leader-priorities=m0=2, m2 = 5 ,", "--prefix-metrics=/a/, /b/", "--access-log-verbs=all, all"]
        let settings = try run(flags + ["--access-log=a.log"]).configuration
        #expect(settings.cluster.leaderPriority == 5 && settings.monitoring.prefixMetrics == ["/a/", "/b/"])
        #expect(settings.doubtAboutPriorities(members: ["m1", "m2"])?.contains("\"m0\", but") == true)
        #expect(settings.doubtAboutPriorities(members: ["m0", "m2"]) == nil && settings.doubtAboutPriorities(members: ["", "m2"]) == nil)
    }

    @Test(arguments: [
        (["--backup-to=b", "--backup-every=0s"], "--backup-every must be >0 (set to 0s)"),
        (["--backup-command=cp %p /c"], "--backup-command requires --backup-to"),
        (
            ["--backup-to=gs://bucket/etcd"],
            "--backup-to must be a directory or s3://BUCKET/PREFIX, not a URL with gs://. For another server that speaks S3's protocol, "
                + "set AWS_ENDPOINT_URL"
        ),
        (["--backup-to=s3:///etcd"], "--backup-to names no bucket: write s3://BUCKET/PREFIX"),
        (["--backup-to=s3://b/etcd?region=x"], "--backup-to takes no query: set AWS_REGION and AWS_ENDPOINT_URL"),
        (["--backup-to=s3://b/../c"], "--backup-to has a control character in its prefix, or a part that is . or .."),
        (
            ["--backup-to=s3://b", "--backup-command=cp %p /c"],
            "--backup-command needs a directory in --backup-to: the member uploads to a bucket by itself"
        ),
        (["--backup-to=b", "--backup-spool-dir=s"], "--backup-spool-dir requires --backup-to=s3://BUCKET/PREFIX"),
        (["--backup-to=b", "--backup-sse=AES256"], "--backup-sse requires --backup-to=s3://BUCKET/PREFIX"),
        (["--backup-to=s3://b", "--backup-sse=kms"], "--backup-sse must be AES256, aws:kms or aws:kms:dsse"),
        (["--backup-to=s3://b", "--backup-sse-kms-key-id=k"], "--backup-sse-kms-key-id requires --backup-sse=aws:kms"),
        (["--backup-to=s3://b", "--backup-proxy=p:1"], "--backup-proxy must look like http://HOST:PORT, also for a bucket with https"),
        (["--backup-instance-role"], "--backup-instance-role requires --backup-to=s3://BUCKET/PREFIX"),
        (["--auto-restore", "--initial-cluster-state=auto"], "--auto-restore requires --backup-to"),
        (
            ["--auto-restore", "--backup-to=b", "--backup-command=cp %p /c"],
            "--auto-restore cannot read the copies of --backup-command: use --backup-to=s3://BUCKET/PREFIX"
        ),
        (
            ["--auto-restore", "--backup-to=b"],
            "--auto-restore needs --initial-cluster-state=auto without --discovery-srv: the first member of --initial-cluster restores"
        ),
        (["--backup-key-file=k"], "--backup-key-file requires --backup-to"),
        (["--backup-to=b", "--backup-command=cp '%p"], "--backup-command lacks a closing quote"),
        (["--backup-to=b", "--backup-command= "], "--backup-command names no program"),
        (["--backup-to=b", "--backup-command='' %p"], "--backup-command names no program"),
        (
            ["--backup-to=b", "--backup-command=cp %p /c/%n"],
            "--backup-command has the unknown placeholder \"%n\": use %p, %f or %%"
        ),
        (["--backup-to=b", "--backup-command=cp %"], "--backup-command has the unknown placeholder \"%\": use %p, %f or %%"),
    ])
    func invalidSettings(arguments: [String], sentence: String) throws {
        #expect(try fail(arguments).message == sentence)
    }

    /// A shell would treat names with blanks, quotes or dollar signs as several words or as commands.
    @Test(arguments: [
        ("cp %p /c/%f", ["cp", "/b/a b;$(x)", "/c/a b;$(x)"]),
        ("  rclone\tcopyto  %p 's3:my bucket/%f' ", ["rclone", "copyto", "/b/a b;$(x)", "s3:my bucket/a b;$(x)"]),
        ("a\"b 'c\"d %%f%f ''", ["ab 'cd", "%fa b;$(x)", ""]),
    ])
    func theCommandIsSplitWithoutAShell(text: String, words: [String]) throws {
        #expect(try BackupCommand(parsing: text).arguments(path: "/b/a b;$(x)", name: "a b;$(x)") == words)
    }
}
