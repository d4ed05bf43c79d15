// The keys that an import writes. All are checked and put into the order of their creation before the first write.

import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMessages
import EtcdWireFormat
import FoundationEssentials
import SwiftProtobuf

struct ImportedKeys {
    struct Entry {
        fileprivate let creation: Int64
        /// The place in the spool, which has the encoded pair, or only the key if there is a `state`.
        fileprivate let place: Range<Int>
    }

    /// The selected keys.
    private(set) var entries: [Entry] = []
    private(set) var warnings: [String] = []
    /// The highest revision that the source is known to have reached.
    private(set) var revision: Int64 = 0
    /// Replaces the beginning of each key.
    var destination: (prefix: Bytes, replacedBytes: Int)?
    private var namespaces: [Bytes: Bytes] = [:]
    private var state: StoreState?
    private var spool: Spool = Spool()

    init(_ state: StoreState, _ selection: KeySelection, _ progress: Progress) async throws {
        self.state = state
        revision = state.reader.latest
        var cursor = StoreState.Cursor(state, selection)
        while let pair = try await cursor.next() {
            entries.append(Entry(creation: pair.createRevision, place: try spool.append(Bytes(pair.key))))
            progress.advance(by: 1)
        }
        let keys = selection.namespaces.flatMap(selection.kubernetes.keys)
        for case let pair? in try await state.pairs(keys) { namespaces[Bytes(pair.key)] = Bytes(pair.value) }
        warnings = try await UnselectedObjects(selection, in: state).warnings
        sortByCreation()
    }

    /// - Parameter path: "-" for standard input.
    init(path: String, reader: ExportReader, _ selection: KeySelection, _ progress: Progress) throws {
        let wanted = selection.namespaces.flatMap(selection.kubernetes.keys)
        if (try? POSIXFileSystem().status(path))?.isDirectory == true { throw badArguments("\(path) is a directory, which --from reads") }
        var reader = reader
        var unselected = UnselectedObjects(selection)
        var lines: [(key: Bytes, line: Int)] = []
        do {
            try Terminal.readPieces(of: path == "-" ? nil : path) { piece in
                try reader.read(piece) { pair, line in
                    progress.advance(by: 1)
                    if wanted.contains(pair.key) { namespaces[pair.key] = pair.value }
                    guard selection.contains(pair.key) else { return unselected.add(pair.key, pair.value) }
                    lines.append((pair.key, line))
                    entries.append(Entry(creation: pair.createRevision, place: try spool.append(pair.encoded())))
                }
            }
            try reader.finish()
            try Self.refuseRepeatedKeys(&lines)
            if reader.lacksValues {
                throw CommandExit(
                    ExitCode.invalidInput,
                    "no key has a value, as after \"get --keys-only\". If the values really are empty, import an \"etcdctl export\" of them"
                )
            }
        } catch let error as FileError {
            throw failed(error, ExitCode.io)
        } catch {
            throw failed(error).wrapped { "\(path == "-" ? "standard input" : path): \($0). Nothing was written" }
        }
        revision = reader.revision
        warnings = reader.warnings + unselected.warnings
        sortByCreation()
    }

    private static func refuseRepeatedKeys(_ lines: inout [(key: Bytes, line: Int)]) throws {
        lines.sort { $0.key < $1.key }
        for (first, second) in zip(lines, lines.dropFirst()) where first.key == second.key {
            throw invalidInput(second.line, "the key \(quoted(first.key)) is also in line \(first.line)")
        }
    }

    private mutating func sortByCreation() { entries.sort { ($0.creation, $0.place.lowerBound) < ($1.creation, $1.place.lowerBound) } }

    /// The value of a Namespace that the selection names.
    func namespace(_ key: Bytes) -> Bytes? { namespaces[key] }

    /// The pair as it is to be written.
    func pair(_ entry: Entry) async throws -> Mvccpb_KeyValue {
        var pair = try await pairOfSource(entry)
        if let destination { pair.key = destination.prefix.data + pair.key.dropFirst(destination.replacedBytes) }
        return pair
    }

    private func pairOfSource(_ entry: Entry) async throws -> Mvccpb_KeyValue {
        guard let state else { return try Mvccpb_KeyValue(decoding: spool.read(entry.place)) }
        guard let pair = try await state.pairs([spool.read(entry.place)])[0] else {
            throw CommandExit(ExitCode.io, "the source has lost a key")
        }
        return pair
    }
}

/// Keeps what was checked, because a pipe cannot be read again, and a file may change. A small import needs no temporary file.
private struct Spool {
    private static let memoryBytes: Int = 16 << 20

    private var file: (any File)?
    private var fileBytes: Int = 0
    private var buffer: [UInt8] = []

    mutating func append(_ bytes: Bytes) throws -> Range<Int> {
        if buffer.count + bytes.count > Self.memoryBytes { try flush() }
        let start = fileBytes + buffer.count
        buffer += bytes.array
        return start..<start + bytes.count
    }

    func read(_ place: Range<Int>) throws -> Bytes {
        if let file, place.lowerBound < fileBytes { return Bytes(try file.read(count: place.count, at: UInt64(place.lowerBound))) }
        return Bytes(buffer).dropFirst(place.lowerBound - fileBytes).prefix(place.count)
    }

    private mutating func flush() throws {
        if file == nil {
            // The file stays usable without its name.
            file = try withTemporaryFolder {
                try POSIXFileSystem().open($0 + "/import", .createOrTruncate)
            }
        }
        try file?.write(Bytes(buffer), at: UInt64(fileBytes))
        fileBytes += buffer.count
        buffer.removeAll(keepingCapacity: true)
    }
}
