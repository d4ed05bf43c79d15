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
    private var namespaces: [Bytes: Bytes] = [:]
    private var state: StoreState?
    private var spool: Spool = Spool()

    init(_ state: StoreState, _ selection: KeySelection, _ progress: Progress) async throws {
        self.state = state
        var cursor = StoreState.Cursor(state, selection)
        while let pair = try await cursor.next() {
            entries.append(Entry(creation: pair.createRevision, place: try spool.append(Bytes(pair.key))))
            progress.advance(by: 1)
        }
        let keys = selection.namespaces.map(selection.kubernetes.key)
        for case let pair? in try await state.pairs(keys) { namespaces[Bytes(pair.key)] = Bytes(pair.value) }
        sortByCreation()
    }

    /// - Parameter path: "-" for standard input.
    init(path: String, _ selection: KeySelection, _ progress: Progress) throws {
        let wanted = selection.namespaces.map(selection.kubernetes.key)
        if (try? POSIXFileSystem().status(path))?.isDirectory == true { throw badArguments("\(path) is a directory, which --from reads") }
        var reader = ExportReader()
        var lines: [(key: Bytes, line: Int)] = []
        do {
            try Terminal.readPieces(of: path == "-" ? nil : path) { piece in
                try reader.read(piece) { pair, line in
                    progress.advance(by: 1)
                    if wanted.contains(pair.key) { namespaces[pair.key] = pair.value }
                    guard selection.contains(pair.key) else { return }
                    lines.append((pair.key, line))
                    entries.append(Entry(creation: pair.createRevision, place: try spool.append(pair.encoded())))
                }
            }
            try reader.finish()
            try Self.refuseRepeatedKeys(&lines)
        } catch let error as FileError {
            throw failed(error, ExitCode.io)
        } catch {
            throw failed(error).wrapped { "\(path == "-" ? "standard input" : path): \($0). Nothing was written" }
        }
        sortByCreation()
    }

    private static func refuseRepeatedKeys(_ lines: inout [(key: Bytes, line: Int)]) throws {
        lines.sort { $0.key < $1.key }
        for (first, second) in zip(lines, lines.dropFirst()) where first.key == second.key {
            throw CommandExit(ExitCode.invalidInput, "line \(second.line): the key \(quoted(first.key)) is also in line \(first.line)")
        }
    }

    private mutating func sortByCreation() { entries.sort { ($0.creation, $0.place.lowerBound) < ($1.creation, $1.place.lowerBound) } }

    /// The value of a Namespace that the selection names.
    func namespace(_ key: Bytes) -> Bytes? { namespaces[key] }

    func pair(_ entry: Entry) async throws -> Mvccpb_KeyValue {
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
