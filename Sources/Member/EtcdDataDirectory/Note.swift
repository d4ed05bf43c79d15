// The small files in `member`: their names, their encodings, and what damage means. Go etcd ignores them.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
import EtcdFileIO

enum NoteFile: String {
    case standing, origin, gate, flags, joined, forced, restored, corrupt, history
    case voteFloor = "vote-floor"
    case readFailed = "read-failed"
    case keepsRevision = "keeps-revision"
}

package struct Note<Value> {
    let file: NoteFile
    /// Whether the file's existence is what counts. It is then written under its own name, which also works on a full disk.
    var isMark: Bool = false
    let encode: (Value) -> Bytes
    /// Gets no bytes for a file that the disk cannot read. Nil stands for damage, which counts as a missing file unless the note says more.
    let decode: (Bytes) -> Value?

    /// JSON in a frame with a version and a checksum. `decode` gets nil if the frame is damaged.
    private static func checked(_ file: NoteFile, encode: @escaping (Value) -> JSONValue, decode: @escaping (JSONValue?) -> Value?) -> Note
    {
        func framed(_ json: JSONValue) -> Bytes {
            Bytes(JSONValue.object(["version": .unsigned(1), "note": json, "checksum": json.checksum]).encoded)
        }
        return Note(file: file) {
            framed(encode($0))
        } decode: { bytes in
            let json = (try? JSONValue(parsing: bytes))?["note"]
            return decode(json.map(framed) == bytes ? json : nil)
        }
    }
}

extension JSONValue {
    fileprivate var checksum: JSONValue {
        var sum = SetSum()
        for (position, byte) in encoded.enumerated() { sum.insert(UInt64(position), UInt64(byte)) }
        return .string(hexadecimal(sum.value))
    }
}

extension Note where Value == StandingNote {
    /// A damaged one may have said that the log is damaged. If it told of a removal, the voters do not let the member join again.
    package static var standing: Note<StandingNote> {
        let damaged = StandingNote.damaged(reason: Remedy.advice(.unreadableNote("member/\(NoteFile.standing.rawValue)")))
        return Note(file: .standing, encode: \.encoded) { StandingNote(decoding: $0) ?? damaged }
    }
}

extension Note where Value == ClusterOrigin {
    /// It names the IDs of its log, because a start on another log may find it, and a wrong origin would shut a sound member out.
    package static func origin(cluster: ClusterID, member: MemberID) -> Note {
        func encoded(_ origin: ClusterOrigin) -> Bytes {
            let version: UInt64 = 1
            var sum = SetSum()
            sum.insert(origin.value, version)
            let json = JSONValue.object([
                "version": .unsigned(version), "cluster": .string(hexadecimal(cluster)), "member": .string(hexadecimal(member)),
                "origin": .string(origin.description), "checksum": .string(hexadecimal(sum.value)),
            ])
            return Bytes(json.encoded)
        }
        return Note(file: .origin, encode: encoded) { bytes in
            let origin = ClusterOrigin(text: (try? JSONValue(parsing: bytes))?["origin"]?.string)
            return origin.map(encoded) == bytes ? origin : nil
        }
    }
}

extension MemberDirectory {
    /// The member for which `member/origin` was written. No checksum covers that ID, so it needs a second witness.
    package var notedMember: MemberID? {
        guard let bytes = try? disk.contents(of: path(of: .origin(cluster: 0, member: 0))) else { return nil }
        return (try? JSONValue(parsing: bytes))?["member"]?.string.flatMap { MemberID($0, radix: 16) }
    }
}

extension Note where Value == Gate {
    package static var gate: Note { gate(ifDamaged: nil) }
    package static func gate(ifDamaged closed: Gate?) -> Note { checked(.gate, encode: \.json) { Gate(json: $0) ?? closed } }
}

extension Note where Value == JSONValue {
    /// See `FlagMemory`.
    package static var flags: Note { checked(.flags, encode: \.self, decode: \.self) }
}

extension Note where Value == Set<MemberID> {
    /// The IDs that the cluster had, or had removed, when this member joined.
    package static var joined: Note {
        checked(.joined, encode: { .array($0.sorted().map { .unsigned($0) }) }, decode: { Set($0?.array?.compactMap(\.unsigned) ?? []) })
    }
}

extension Note where Value == Void {
    /// Exists from a start with `--force-new-cluster` until one without that flag.
    package static var forced: Note { mark(.forced) }
    /// Exists from a restore until its first start. So long, the log has nothing but the restore's entries.
    package static var restored: Note { mark(.restored) }
    /// Left by a restore with `--bump-revision=0`.
    package static var keepsRevision: Note { mark(.keepsRevision) }
    /// Left by a process that could not read a mapped file.
    package static var readFailed: Note { mark(.readFailed) }

    private static func mark(_ file: NoteFile) -> Note { Note(file: file, isMark: true, encode: { _ in Bytes() }, decode: { _ in () }) }
}

extension Note where Value == MemberCorruption {
    /// The member's data differ from those of a majority. Without it, a restarted member would serve reads until a majority answers.
    package static var corrupt: Note {
        Note(file: .corrupt, isMark: true) {
            Bytes(String($0.revision))
        } decode: {
            MemberCorruption(revision: Int64($0.description) ?? 0)
        }
    }
}

extension Note where Value == HistoryNote {
    package static var history: Note<HistoryNote> { Note(file: .history, encode: \.encoded, decode: HistoryNote.init(decoding:)) }
}

extension Note where Value == VoteFloor {
    /// Exists from a start with a log in doubt until one with a log that has caught up. A damaged one keeps the log in doubt.
    package static var voteFloor: Note {
        func encoded(_ floor: VoteFloor) -> Bytes {
            Bytes(JSONValue.object((floor.json.members ?? []) + [.init(key: "checksum", value: floor.json.checksum)]).encoded)
        }
        return Note(file: .voteFloor, encode: encoded) { bytes in
            guard let floor = VoteFloor(json: try? JSONValue(parsing: bytes)) else { return nil }
            // Earlier releases write no checksum.
            return bytes == encoded(floor) || bytes == Bytes(floor.json.encoded) ? floor : nil
        }
    }
}
