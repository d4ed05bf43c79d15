// The files of a member that looks after its membership: the note `member/standing`, and the copies that were set aside.

import EtcdBase
import EtcdFileIO
import EtcdServerConfiguration

/// What a member must remember over a restart, beside its log. Most of the time there is nothing, and no file.
enum StandingNote: Equatable {
    /// The member has founded its cluster, and serves no clients until it has this many voters.
    case founder(votersAwaited: Int)
    /// The member has joined as a learner, and never asked for its promotion.
    case learner
    /// Such a learner has heard another cluster, and its files are being deleted.
    case superseded
    case damaged(reason: String)
    /// The member was removed before it had become a voter, as happens to one that is silent for too long. It joins again.
    case evicted
    case removed

    private static let version: UInt64 = 1

    var encoded: Bytes {
        let version = JSONValue.unsigned(Self.version)
        let json: JSONValue =
            switch self {
            case .founder(let voters): .object(["version": version, "state": .string("founder"), "voters": .unsigned(UInt64(voters))])
            case .learner: .object(["version": version, "state": .string("learner")])
            case .superseded: .object(["version": version, "state": .string("superseded")])
            case .damaged(let reason): .object(["version": version, "state": .string("damaged"), "reason": .string(reason)])
            case .evicted: .object(["version": version, "state": .string("evicted")])
            case .removed: .object(["version": version, "state": .string("removed")])
            }
        return Bytes(json.encoded)
    }

    init?(decoding bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes), json["version"]?.unsigned == Self.version else { return nil }
        switch json["state"]?.string {
        case "founder":
            guard let voters = json["voters"]?.unsigned else { return nil }
            self = .founder(votersAwaited: Int(clamping: voters))
        case "learner": self = .learner
        case "superseded": self = .superseded
        case "damaged": self = .damaged(reason: json["reason"]?.string ?? "")
        case "evicted": self = .evicted
        case "removed": self = .removed
        default: return nil
        }
    }
}

/// All functions block.
struct MemberFiles: Sendable {
    /// The names of copies in the data directory begin with this, and end with a number.
    static let copyPrefix = "member.aside."

    private let files: any FileSystem
    private let dataDirectory: String
    private let memberDirectory: String
    /// Nil if the log is in the member's directory.
    private let separateWAL: String?

    init(_ configuration: ServerConfiguration, _ files: any FileSystem = POSIXFileSystem()) {
        self.files = files
        dataDirectory = configuration.dataDirectory
        memberDirectory = configuration.memberDirectory
        let wal = configuration.effectiveWALDirectory
        separateWAL = wal == memberDirectory + "/wal" ? nil : wal
    }

    // MARK: The note

    private var notePath: String { memberDirectory + "/standing" }

    func note() throws -> StandingNote? {
        guard try files.exists(notePath) else { return nil }
        guard let note = StandingNote(decoding: try files.contents(of: notePath)) else {
            throw ServerStartError(
                description: "\(notePath) is damaged or of a newer release; delete it to start with the data as they are")
        }
        return note
    }

    /// A crash leaves the old note or the new one.
    func write(_ note: StandingNote) throws(FileError) {
        try files.createDirectory(memberDirectory, mode: 0o700)
        try files.syncDirectory(dataDirectory)
        let file = try files.open(notePath + ".tmp", .createOrTruncate)
        defer { file.close() }
        try file.write(note.encoded, at: 0)
        try file.synchronizeData()
        try files.rename(notePath + ".tmp", to: notePath)
        try files.syncDirectory(memberDirectory)
    }

    func removeNote() throws(FileError) {
        guard try files.exists(notePath) else { return }
        try files.remove(notePath)
        try files.syncDirectory(memberDirectory)
    }

    // MARK: Giving up the data

    /// The numbers of the copies, in ascending order.
    private func copyNumbers() throws(FileError) -> [UInt32] {
        try files.list(dataDirectory).compactMap { $0.hasPrefix(Self.copyPrefix) ? UInt32($0.dropFirst(Self.copyPrefix.count)) : nil }
            .sorted()
    }

    private func copyPath(_ number: some BinaryInteger) -> String { "\(dataDirectory)/\(Self.copyPrefix)\(number)" }

    /// The path of the newest copy; nil if there is none.
    func newestCopy() throws(FileError) -> String? { try copyNumbers().last.map { copyPath($0) } }

    /// Renames the data. The note comes first, because the segments that a crash leaves behind could pass for a whole log.
    /// - Returns: the path of the copy.
    func setAside(as note: StandingNote) throws(FileError) -> String {
        try write(note)
        let number = UInt64(try copyNumbers().last ?? 0) + 1
        // The directory of the log may be the root of a volume, so its files move within it.
        if let wal = separateWAL, try files.exists(wal) {
            let target = "\(wal)/.aside.\(number)"
            try files.createDirectory(target, mode: 0o700)
            for name in try logFiles(in: wal) { try files.rename("\(wal)/\(name)", to: "\(target)/\(name)") }
            try files.syncDirectory(target)
            try files.syncDirectory(wal)
        }
        try files.rename(memberDirectory, to: copyPath(number))
        try files.syncDirectory(dataDirectory)
        return copyPath(number)
    }

    /// Deletes the data of a member whose note is `superseded`, and then the note.
    func discard() throws(FileError) {
        if let wal = separateWAL, try files.exists(wal) {
            for name in try logFiles(in: wal) { try files.remove("\(wal)/\(name)") }
            try files.syncDirectory(wal)
        }
        for name in try files.list(memberDirectory) where name != "standing" { try files.removeTree("\(memberDirectory)/\(name)") }
        try files.syncDirectory(memberDirectory)
        try removeNote()
    }

    /// Deletes all copies but the newest.
    /// - Returns: their paths.
    func removeOlderCopies() throws(FileError) -> [String] {
        let older = try copyNumbers().dropLast()
        for number in older {
            if let separateWAL { try files.removeTree("\(separateWAL)/.aside.\(number)") }
            try files.removeTree(copyPath(number))
        }
        return older.map { copyPath($0) }
    }

    /// Other files in the directory are not this member's.
    private func logFiles(in directory: String) throws(FileError) -> [String] {
        try files.list(directory).filter { name in [".wal", ".tmp", ".broken"].contains { name.hasSuffix($0) } }
    }
}
