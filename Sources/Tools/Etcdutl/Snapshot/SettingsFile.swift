// Reads `--config-file`: a configuration file, a file of variables, or a static pod's manifest. It refuses where the member might start
// with other directories or another identity than those that a restore would write.

import EtcdAdmission
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdServerConfiguration
import EtcdServerLog

struct SettingsFile {
    static let packageFile: String = "/etc/default/etcd"
    /// As in our unit, which reads `packageFile`, and as in Debian's.
    private static let directories: (package: String, debian: String) = ("/var/lib/etcd", "/var/lib/etcd/default")
    private static let unitName: String = "etcd.service"
    /// In the order in which systemd looks.
    private static let units: [String] = ["/etc", "/run", "/usr/local/lib", "/lib", "/usr/lib"].map { $0 + "/systemd/system/" + unitName }
    /// The settings that decide about a restore, each with the flag that takes its place.
    private static let overrides: [String: String] = [
        "name": "name", "data-dir": "data-dir", "wal-dir": "wal-dir", "initial-advertise-peer-urls": "initial-advertise-peer-urls",
        "initial-cluster": "initial-cluster", "initial-cluster-state": "initial-cluster", "read-replica": "initial-cluster",
        "discovery-srv": "initial-cluster", "discovery-endpoints": "initial-cluster", "force-new-cluster": "", "config-file": "",
    ]

    private(set) var settings: ServerConfiguration = .init()
    /// The `AWS_` variables.
    private(set) var bucketVariables: [String: String] = [:]
    /// This file, and the configuration file that it names.
    private(set) var paths: [String]
    private let path: String
    private let call: Invocation
    private let content: [UInt8]
    private var isPackageFile: Bool { call.disk.isSameFile(path, Self.packageFile) }

    init(_ path: String, _ call: Invocation) throws {
        self.path = path
        paths = [path]
        self.call = call
        content = try POSIXFileSystem().read(path, bytesMax: Limits.settingsFileBytes)
        do {
            if let file = try EnvironmentFile(content, isExpected: isPackageFile) {
                try read(file)
            } else if let pod = try PodManifest(content) {
                try read(pod)
            } else {
                try parse([], ["ETCD_CONFIG_FILE": path])
            }
        } catch let error as ConfigurationError {
            throw failure("\(path): \(error)")
        }
    }

    private mutating func parse(_ arguments: [String], _ variables: [String: String], hostPath: (String) throws -> String = { $0 }) throws {
        var opened: [String] = []
        func readFile(_ name: String) throws -> [UInt8] {
            if name == path { return content }
            let file: String = try hostPath(name)
            opened.append(file)
            return try POSIXFileSystem().read(file)
        }
        let outcome = ServerConfiguration.parse(
            arguments: ["etcd"] + arguments, environment: variables, readFile: readFile, defaultHost: DefaultHost.detect)
        paths += opened
        if case .failure(let problem) = outcome { throw failure("a member cannot start with \(path): \(problem.message)") }
        guard case .run(let parsed, let lines) = outcome else { throw failure("a member does not start with \(path)") }
        settings = parsed
        var unknown: Set<String> = []
        // A mistyped setting may be the one that says where the data belong. Its value may be a secret.
        for line in lines where line.level == .warn {
            for field in line.fields where ["key", "environment-variable", "data-dir"].contains(field.key) {
                guard case .string(let text) = field.value else { continue }
                if field.key == "key" { unknown.insert(text) }
                ConsoleLog.warn(line.message, ["path": .text(path), "setting": .text(String(text.prefix { $0 != "=" }))])
            }
        }
        // The files of many other programs have a name, too.
        if unknown.isEmpty || !settings.explicitlySet.isSubset(of: unknown.union(["name"])) { return }
        throw failure("\(path) does not seem to have a member's settings: name another file, or describe the member with flags")
    }

    // MARK: A file of variables

    private mutating func read(_ file: EnvironmentFile) throws {
        // With any of these, the member would look for its data in another place, and start empty there.
        let places: [String] = ["ETCD_DATA_DIR", "ETCD_WAL_DIR"] + (file.variables["ETCD_DATA_DIR"] == nil ? ["ETCD_NAME"] : [])
        for (name, line) in file.commentedValues {
            if places.contains(name) {
                throw failure(
                    "line \(line) of \(path) has a comment after the value of \(name). systemd and Docker take it for a part of the "
                        + "value, so the member would not find its data. Move the comment to a line of its own")
            }
            ConsoleLog.warn(
                "line \(line) has a comment after its value. This command ignores the comment, as a shell does, but systemd takes it for a "
                    + "part of the value. Move the comment to a line of its own before you start the member",
                ["path": .text(path), "setting": .text(name)])
        }
        var variables = file.variables
        for (name, text) in file.commandLines.sorted(by: <) { try replaceSettings(in: text, of: "\(name) in \(path)", &variables) }
        if variables["ETCD_CONFIG_FILE", default: ""].isEmpty {
            let unit = isPackageFile ? Self.installedUnit : nil
            if variables["ETCD_DATA_DIR", default: ""].isEmpty { variables["ETCD_DATA_DIR"] = try dataDirectory(unit: unit) }
            try replaceSettings(in: unit ?? "", of: Self.unitName, besides: file.variables, &variables)
        }
        try parse([], variables)
        bucketVariables = file.bucketVariables
        for name in file.unknownBucketVariables where settings.backup.bucket != nil {
            ConsoleLog.warn("only a shell knows this value, so it has to be exported", ["path": .text(path), "setting": .text(name)])
        }
    }

    /// With its drop-ins, and without comments; empty if there is none.
    private static var installedUnit: String {
        let disk = POSIXFileSystem()
        let dropIns = units.flatMap { unit in ((try? disk.list(unit + ".d")) ?? []).map { "\(unit).d/\($0)" } }
        let paths = units.filter { (try? disk.exists($0)) == true }.prefix(1) + dropIns.filter { $0.hasSuffix(".conf") }
        let lines = paths.flatMap { ((try? disk.contents(of: $0))?.description ?? "").split(whereSeparator: \.isNewline) }
        return lines.filter { !["#", ";"].contains($0.drop(while: \.isWhitespace).first) }.joined(separator: "\n")
    }

    /// - Parameter unit: nil unless the file is `packageFile`.
    private func dataDirectory(unit: String?) throws -> String {
        let (package, debian) = Self.directories
        // Our package may have inherited Debian's file.
        let isOurs = unit?.contains("data-dir=\(package)\"") == true
        let signs = (unit ?? "") + (isOurs ? "" : String(decoding: content, as: UTF8.self))
        let isDebians = [debian, "doc/etcd-server", "DAEMON_ARGS"].contains { signs.contains($0) }
        if unit != nil, !isDebians { return package }
        if call.changed.contains("data-dir") { return call.string("data-dir") }
        let usual = isDebians ? "\(debian) for a member that comes from Debian's own package, and otherwise " : ""
        throw failure("\(path) has no ETCD_DATA_DIR: give --data-dir, which is \(usual)\(package) with swift-etcd's package and image")
    }

    /// Only systemd or a script knows whether the flags and variables in `text` reach the member, so the command has to give them.
    /// - Parameter own: the variables of the file, which override a unit's.
    private func replaceSettings(
        in text: String, of source: String, besides own: [String: String] = [:], _ variables: inout [String: String]
    ) throws {
        let words = text.split { $0.isWhitespace || "\"'\\=".contains($0) }.map(String.init)
        for (setting, flag) in Self.overrides.sorted(by: <) {
            let variable = "ETCD_" + String(setting.uppercased().map { $0 == "-" ? "_" : $0 })
            guard own[variable] == nil, let place = words.lastIndex(where: ["-" + setting, "--" + setting, variable].contains) else {
                continue
            }
            // Without a list, the name changes no ID.
            if words[place] == "ETCD_NAME", own["ETCD_INITIAL_CLUSTER"] == nil { continue }
            if source == Self.unitName, words.dropFirst(place + 1).first == variables[variable] { continue }
            guard call.changed.contains(flag) else {
                let other = setting == "config-file" ? "Name that file, or write" : flag.isEmpty ? "Write" : "Give --\(flag), or write"
                throw failure(
                    "\(source) sets \(words[place]), which this command cannot evaluate. Nothing was written. "
                        + "\(other) all settings as ETCD_ variables into a copy of the file")
            }
            if flag == setting { variables[variable] = call.string(flag) }
        }
    }

    // MARK: A static pod

    private mutating func read(_ pod: PodManifest) throws {
        try parse(pod.arguments, pod.variables, hostPath: pod.hostPath)
        bucketVariables = pod.variables.filter { $0.key.hasPrefix("AWS_") }
        func onHost(_ inside: String, _ flag: String, isNeeded: Bool = true) throws -> String {
            do {
                return inside.isEmpty ? "" : try pod.hostPath(inside)
            } catch {
                guard isNeeded, !call.changed.contains(flag) else { return isNeeded ? call.string(flag) : "" }
                throw failure("\(path): \(error): give --\(flag) with its path on this machine")
            }
        }
        let inside = settings.layout
        var host = settings
        host.dataDirectory = try onHost(inside.path, "data-dir")
        host.walDirectory = try onHost(settings.walDirectory, "wal-dir")
        if (try? pod.hostPath(inside.path)) != nil {
            if case let wal = try onHost(inside.wal, "wal-dir"), wal != host.layout.wal { host.walDirectory = wal }
            guard try pod.hostPath(inside.database) == host.layout.database else {
                throw failure("\(path): \(inside.database) is on another volume than \(inside.path); run this command in such a pod")
            }
        }
        let readsBackup = call.command.name == "restore" && call.arguments.isEmpty
        if settings.backup.bucket == nil { host.backup.directory = try onHost(settings.backup.directory, "from", isNeeded: readsBackup) }
        host.backup.keyFile = try onHost(settings.backup.keyFile, "backup-key-file", isNeeded: false)
        host.backup.access.proxyAuthFile = try onHost(settings.backup.access.proxyAuthFile, "backup-proxy-auth-file", isNeeded: false)
        settings = host
    }
}
