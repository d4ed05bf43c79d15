// The settings of backups that the member writes by itself.

package import EtcdBackup
import EtcdFileIO
package import EtcdGoCompatibility

package struct BackupConfiguration: Sendable, Equatable {
    /// In the data directory. The dot keeps it from counting as the member's data.
    package static let spoolName: String = ".backup-spool"
    fileprivate static let separateSpoolName: String = "backup-spool"

    /// The directory for the backups, or the URL of a bucket. If empty, the member writes none.
    package var directory = ""
    /// The time between two full snapshots. A restore replays the log since the last snapshot, which takes minutes for a day's log.
    /// More snapshots would make restores faster, but a snapshot of a large database writes more than the log of a day.
    package var interval = GoDuration.hours(24)
    /// The number of full snapshots to keep; 0 keeps all. The log since the oldest of them is kept as well. The default keeps a
    /// week.
    package var snapshotsKept: UInt64 = 7
    /// The text of `--backup-command`; empty if there is none. See `command`.
    package var commandText = ""
    /// The file with the key that encrypts the backups. If empty, they are not encrypted.
    package var keyFile = ""
    /// Where the files wait for their upload to a bucket. If empty, see `ServerConfiguration.localBackupDirectory`.
    package var spoolDirectory: String = ""
    package var access: BucketAccess = BucketAccess()
    /// `--auto-restore`.
    package var restoresItself: Bool = false

    /// Where the spool is in a `--backup-spool-dir`, and in a data directory.
    package static func spools(in directory: String) -> [String] { [join(directory, separateSpoolName), join(directory, spoolName)] }

    package var isEnabled: Bool { !directory.isEmpty }
    /// Nil for a directory.
    package var bucket: BucketURL? { try? BucketURL(directory) }

    /// The program to run for each finished file; nil if there is none.
    package var command: BackupCommand? { try? BackupCommand(parsing: commandText) }

    /// Refuses a path that its user means otherwise. The backups would stay on this machine, and mostly on the disk of the data.
    /// The error leaves the value out, which can have a password.
    private func checkDirectory() throws(ConfigurationError) {
        if BucketURL.isURL(directory) { return }
        let first: Substring = directory.prefix { $0 != "/" }
        let cause: String
        if first.hasPrefix("~") || first.hasPrefix("$") {
            cause = "begins with \(first.prefix(1)), which only a shell expands"
        } else if first.lowercased() == "s3:" {
            cause = "lacks a slash of s3://"
        } else if first.contains(":") {
            cause = "looks like the name of a remote, which only --backup-command can reach"
        } else {
            return
        }
        throw ConfigurationError("--backup-to \(cause). If you mean a directory of that name, put ./ before it")
    }

    /// Checks the settings. Refuses the other flags for backups if `--backup-to` is missing, because their user expects backups.
    func check() throws(ConfigurationError) {
        if interval <= .zero { throw ConfigurationError("--backup-every must be >0 (set to \(interval))") }
        if interval < .seconds(1) {
            throw ConfigurationError(
                "--backup-every must be at least 1s (set to \(interval)). In a configuration file, a bare number means nanoseconds: "
                    + "write a unit, as in 24h")
        }
        if !commandText.isEmpty { _ = try BackupCommand(parsing: commandText) }
        do throws(BucketURL.Problem) { _ = try BucketURL(directory) } catch { throw ConfigurationError("--backup-to \(error.text)") }
        try checkDirectory()
        if bucket != nil, !commandText.isEmpty {
            throw ConfigurationError("--backup-command needs a directory in --backup-to: the member uploads to a bucket by itself")
        }
        if let problem = access.problem { throw ConfigurationError(problem) }
        let given = access.values(of: BucketAccess.readingFlags + BucketAccess.writingFlags).map { ("--" + $0.name, true) }
        for (flag, isSet) in [("--backup-spool-dir", !spoolDirectory.isEmpty), ("--backup-instance-role", access.usesInstanceRole)] + given
        {
            if isSet, bucket == nil { throw ConfigurationError("\(flag) requires --backup-to=s3://BUCKET/PREFIX") }
        }
        if isEnabled { return }
        for (flag, text) in [("--backup-command", commandText), ("--backup-key-file", keyFile)] where !text.isEmpty {
            throw ConfigurationError("\(flag) requires --backup-to")
        }
    }
}

extension ServerConfiguration {
    func checkAutomaticRestore() throws(ConfigurationError) {
        guard backup.restoresItself else { return }
        guard backup.isEnabled else { throw ConfigurationError("--auto-restore requires --backup-to") }
        guard backup.commandText.isEmpty else {
            throw ConfigurationError("--auto-restore cannot read the copies of --backup-command: use --backup-to=s3://BUCKET/PREFIX")
        }
        guard cluster.initialClusterState == .auto, cluster.discovery.srvDomain.isEmpty else {
            throw ConfigurationError(
                "--auto-restore needs --initial-cluster-state=auto without --discovery-srv: the first member of --initial-cluster restores")
        }
    }

    /// Where the member writes the files of its backup.
    package var localBackupDirectory: String {
        guard backup.bucket != nil else { return backup.directory }
        // The member empties its spool, so that must never be a directory with backups.
        return backup.spoolDirectory.isEmpty
            ? join(dataDirectory, BackupConfiguration.spoolName) : join(backup.spoolDirectory, BackupConfiguration.separateSpoolName)
    }
}

/// A program with its arguments, as `--backup-command` names them. No shell is involved: words are separated by blanks, and quotes
/// keep blanks inside a word.
package struct BackupCommand: Sendable, Equatable {
    /// The words as given, with placeholders.
    let words: [String]

    package init(parsing text: String) throws(ConfigurationError) {
        var words: [String] = []
        // The current word; nil between two words. An empty pair of quotes is an empty word.
        var word: String?
        var quote: Character?
        for character in text {
            if character == quote {
                quote = nil
            } else if quote == nil, character == "\"" || character == "'" {
                quote = character
                word = word ?? ""
            } else if quote == nil, character.isWhitespace {
                if let word { words.append(word) }
                word = nil
            } else {
                word = (word ?? "") + String(character)
            }
        }
        if let word { words.append(word) }
        if quote != nil { throw ConfigurationError("--backup-command lacks a closing quote") }
        guard words.first?.isEmpty == false else { throw ConfigurationError("--backup-command names no program") }
        // Each failure would log the name of this program, and such a variable mostly has a secret.
        if words[0].prefix(while: { $0 != "/" }).contains("=") {
            throw ConfigurationError("--backup-command runs without a shell: to set a variable, put env before it")
        }
        self.words = words
        for word in words {
            guard let unknown = Self.replacing(in: word, path: "", name: "").unknown else { continue }
            throw ConfigurationError("--backup-command has the unknown placeholder \(goQuoted(unknown)): use %p, %f or %%")
        }
    }

    /// The program and its arguments for one file. The placeholders are those of PostgreSQL's `archive_command`: `%p` is the path,
    /// `%f` the name, and `%%` a percent sign.
    package func arguments(path: String, name: String) -> [String] {
        words.map { Self.replacing(in: $0, path: path, name: name).text }
    }

    private static func replacing(in word: String, path: String, name: String) -> (text: String, unknown: String?) {
        var text = ""
        var rest = word[...]
        while let percent = rest.firstIndex(of: "%") {
            text += rest[..<percent]
            let placeholder = rest[percent...].prefix(2)
            switch placeholder {
            case "%p": text += path
            case "%f": text += name
            case "%%": text += "%"
            default: return (text, String(placeholder))
            }
            rest = rest[placeholder.endIndex...]
        }
        return (text + rest, nil)
    }
}

extension FlagTable {
    static let backup: [FlagDefinition] = [
        .init(
            "backup-to",
            .string(\.backup.directory),
            .backup,
            "Directory, or s3://BUCKET/PREFIX, for continuous backups: full snapshots, and every change in between, "
                + "for point-in-time recovery. Go's etcd has no --backup-… flags."
        ),
        .init("backup-every", .duration(\.backup.interval), .backup, "Time between two full snapshots."),
        .init(
            "backup-keep",
            .uint(\.backup.snapshotsKept),
            .backup,
            "Full snapshots to keep, with the changes since the oldest of them (0 keeps all)."
        ),
        .init(
            "backup-command",
            .string(\.backup.commandText),
            .backup,
            "Program to run for each finished file, without a shell. %p is the file's path, %f its name, %% a percent sign. "
                + "A run that fails is retried with an exponential backoff."
        ),
        .init(
            "backup-key-file",
            .string(\.backup.keyFile),
            .backup,
            "File with the key that encrypts the backups."
        ),
        .init(
            "backup-spool-dir",
            .string(\.backup.spoolDirectory),
            .backup,
            "Directory of this member in which files wait for their upload to a bucket (default: the data directory)."
        ),
        .init(
            "backup-instance-role",
            .bool(\.backup.access.usesInstanceRole),
            .backup,
            "Ask the machine's metadata service for the bucket's credentials, if AWS's variables and files have none."
        ),
        .init(
            "backup-proxy", .string(\.backup.access.proxy), .backup,
            "HTTP proxy for the bucket and for STS, as http://HOST:PORT. HTTPS_PROXY is not used."),
        .init("backup-proxy-auth-file", .string(\.backup.access.proxyAuthFile), .backup, "File with USER:PASSWORD for --backup-proxy."),
        .init(
            "backup-sse", .string(\.backup.access.encryption), .backup,
            "Server-side encryption in the bucket: AES256, aws:kms or aws:kms:dsse (default: the bucket's own)."),
        .init("backup-sse-kms-key-id", .string(\.backup.access.kmsKey), .backup, "ID, alias or ARN of the key for --backup-sse=aws:kms."),
        .init(
            "auto-restore",
            .bool(\.backup.restoresItself),
            .backup,
            "Restore the cluster from --backup-to if no listed member has data. Needs --initial-cluster-state=auto."
        ),
    ]
}
