// cert ca, cert member and cert client: make authorities and certificates, and say how to use them.

import EtcdBase
import EtcdCertificates
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdServerLog
import EtcdTransportSecurity

enum CertificateCommands {
    /// A hundred years. A larger number is a mistake, such as seconds in the place of days.
    private static let daysMax: Int64 = 36500

    static let command: Command = {
        var command = Command(
            "cert", "<subcommand>", "Makes and checks certificates for TLS",
            commands: [authorities, member, client, CertificateCheck.command]
        ) { call in
            // Without this, a mistyped subcommand would print the help text and succeed.
            let problem = call.arguments.first.map { "unknown command \($0.quoted)" } ?? "a command is missing"
            throw misuse(call, "\(problem) for \"etcdutl cert\": choose ca, member, client or check")
        }
        command.mentionsFlags = false
        return command
    }()

    private static let directoryFlag = Flag(
        "dir", nil, .string, "certificates", "the directory with the authorities, in its folder authority")
    private static let issuingFlags = [
        directoryFlag,
        Flag("out", nil, .string, "", "the folder for the new files (default: the name, in --dir)"),
        Flag("days", nil, .int, "365", "how long the certificate is valid; at most as long as its authority"),
        Flag("overwrite", nil, .bool, "", "replace existing certificates and keys, to renew them"),
    ]

    private static let authorities = Command(
        "ca", "", "Makes two certificate authorities: one for the client port, and one for the peer port",
        flags: [directoryFlag, Flag("days", nil, .int, "3650", "how long the authorities are valid")]
    ) { call in
        try exactly(0, call)
        let (folder, days) = try settings(call)
        let changes = try exitOnError { try folder.makeAuthorities(days: days) }
        guard changes.contains(where: { $0.kind == .created }) else {
            throw failure("\(folder.authorityFolder) has both authorities already, and they are never replaced: choose another --dir")
        }
        report(changes, days: days)
        Terminal.out("Keep \(folder.authorityFolder) secret. Members and clients don't need it.\n")
    }

    private static let member = Command(
        "member", "<name>", "Issues a member's certificates for the client port and the peer port",
        example: "  etcdutl cert member m1 --hosts=m1.example.com,10.0.0.1",
        flags: issuingFlags + [
            Flag(
                "hosts", nil, .stringList, "",
                "the names and addresses in the member's URLs, in addition to its name and loopback "
                    + "(default: those of the replaced certificates)")
        ]
    ) { call in
        try exactly(1, call)
        let (folder, days) = try settings(call)
        let name = call.arguments[0]
        let target = try target(call, folder, authorities: ["ca", "peer-ca"])
        let given = try call.list("hosts").map { text in
            do { return try CertificateHost(text) } catch { throw badArguments("--hosts: \(error)") }
        }
        let former: [CertificateHost] = formerHosts(target)
        let wanted: [CertificateHost] = call.changed.contains("hosts") ? given : former
        let implied: [CertificateHost] = CertificateFolder.hosts(ofMember: name, adding: []).filter { !wanted.contains($0) }
        let omitted: [CertificateHost] = try exitOnError { try folder.forbidden(among: implied) }
        let hosts = CertificateFolder.hosts(ofMember: name, adding: wanted).filter { !omitted.contains($0) }
        if hosts.isEmpty { throw failure("the authorities allow neither the member's name nor loopback: name its hosts with --hosts") }
        let isRenewal: Bool = !former.isEmpty
        try issue(days: days) { try folder.issue(member: name, hosts: hosts, into: target, days: days, overwrites: call.bool("overwrite")) }
        let flags = CertificateFolder.memberFlags(folder: target).map { flag in flag.name + (flag.path.map { "=" + $0.shellWord } ?? "") }
        let lines = [flags.prefix(flags.count / 2), flags.dropFirst(flags.count / 2)].map { "  " + $0.joined(separator: " ") }
        Terminal.out("Hosts: \(hosts.map(\.description).joined(separator: ", "))\n")
        if !omitted.isEmpty {
            Terminal.out(
                "Left out, because an authority's name constraints forbid them: \(omitted.map(\.description).joined(separator: ", "))\n")
        }
        if isRenewal { return Terminal.out("Copy the files to the member's machine. A running member uses them without a restart.\n") }
        Terminal.out("Start the member with https URLs and:\n\(lines.joined(separator: " \\\n"))\n")
    }

    private static let client = Command(
        "client", "<user>", "Issues a client's certificate, which names a user and is not accepted on the peer port",
        example: "  etcdutl cert client root", flags: issuingFlags
    ) { call in
        try exactly(1, call)
        let (folder, days) = try settings(call)
        let target = try target(call, folder, authorities: ["ca"])
        if !call.changed.contains("out"), (try? call.disk.exists(target + "/peer.key")) == true {
            throw failure("\(target) is a member's folder, whose key opens the peer port: choose another user, or a folder with --out")
        }
        try issue(days: days) { try folder.issue(user: call.arguments[0], into: target, days: days, overwrites: call.bool("overwrite")) }
        let variables = CertificateFolder.clientVariables(folder: target).map { "\($0.name)=\($0.path.shellWord)" }
        Terminal.out("For etcdctl:\n  export \(variables.joined(separator: " "))\n")
    }

    static var now: Int64 { LogClock.system.now() / 1_000_000_000 }

    /// The day of a time in seconds since 1970, in UTC.
    static func day(_ seconds: Int64) -> String {
        let (nanoseconds, isOverflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        return isOverflow ? "after 2262" : String(WallTime(unixNanoseconds: nanoseconds).description.prefix { $0 != "T" })
    }

    private static func settings(_ call: Invocation) throws(CommandExit) -> (folder: CertificateFolder, days: Int64) {
        let format = try OutputFormat(call)
        guard format == .simple else { throw CommandExit(ExitCode.badFeature, "\(format) not supported as output format") }
        guard (1...daysMax).contains(call.int("days")) else { throw badArguments("--days must be between 1 and \(daysMax)") }
        for flag in ["dir", "out"] where call.changed.contains(flag) && call.string(flag).isEmpty {
            throw badArguments("--\(flag) must not be empty")
        }
        return (CertificateFolder(call.string("dir").trimmingFinalSlashes, now: now), call.int("days"))
    }

    /// The folder for the new files. Missing authorities are not made here, because a mistyped `--dir` would then go unnoticed.
    private static func target(_ call: Invocation, _ folder: CertificateFolder, authorities: [String]) throws(CommandExit) -> String {
        for path in authorities.map({ "\(folder.authorityFolder)/\($0).crt" }) where (try? call.disk.exists(path)) == false {
            throw failure("\(path) does not exist: correct --dir, or run etcdutl cert ca --dir=\(call.string("dir").shellWord)")
        }
        let name = call.arguments[0]
        if !call.changed.contains("out"), name.contains("/") || [".", ".."].contains(name) {
            throw badArguments("\(name.quoted) cannot be the name of a folder: choose one with --out")
        }
        let target = call.changed.contains("out") ? call.string("out").trimmingFinalSlashes : folder.folder(of: name)
        if call.disk.isSameFile(target, folder.authorityFolder) {
            throw badArguments("\(target) has the keys of the authorities, which must not be handed out: choose another folder with --out")
        }
        return target
    }

    /// The hosts of the certificates in a member's folder, so that a renewal loses none.
    private static func formerHosts(_ folder: String) -> [CertificateHost] {
        ["server.crt", "peer.crt"].compactMap { try? ParsedCertificate(TLSIdentity.certificates(path: "\(folder)/\($0)")[0]) }
            .flatMap { $0.dnsNames + $0.addresses.map(\.description) }.compactMap { try? CertificateHost($0) }
    }

    private static func issue(days: Int64, _ body: () throws -> [CertificateFolder.Change]) throws(CommandExit) {
        do {
            report(try body(), days: days)
        } catch {
            throw failure("\(error)" + (error is ExistingFiles ? ": add --overwrite to renew, or choose another folder with --out" : ""))
        }
    }

    private static func report(_ changes: [CertificateFolder.Change], days: Int64) {
        for change in changes {
            let end = change.notAfter.map {
                ", valid until \(day($0))" + ($0 < now + (days - 1) * 86400 ? ", when its authority ends" : "")
            }
            Terminal.out("\(change.kind.rawValue) \(change.path)\(end ?? "")\n")
        }
    }
}
