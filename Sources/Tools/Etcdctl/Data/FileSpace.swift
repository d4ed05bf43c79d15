// How much of a database file is free, for du. A compaction frees pages, and only a defragmentation is sure to return them.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import EtcdRestore
import SwiftProtobuf

struct FileSpace: Sendable {
    /// Every file has some free pages, which can be most of a nearly empty one.
    private static let advisedFreeBytesMin: Int64 = 256 << 10

    let bytes: Int64
    let freeBytes: Int64
    /// Nil for a file that no member serves.
    var endpoint: String?

    /// Each member has a file of its own.
    /// - Returns: that of the endpoint with the most free bytes; nil if no endpoint tells.
    static func of(_ client: Client) async -> FileSpace? {
        let all = await inParallel(client.configuration.endpoints) { endpoint -> FileSpace? in
            guard let status = try? await client.call(.status, .init(), at: endpoint), status.dbSizeInUse > 0 else { return nil }
            return FileSpace(bytes: status.dbSize, freeBytes: status.dbSize - min(status.dbSize, status.dbSizeInUse), endpoint: endpoint)
        }
        return all.compactMap(\.self).max { $0.freeBytes < $1.freeBytes }
    }

    static func of(_ store: OfflineStore) throws -> FileSpace {
        let (bytes, freeBytes) = try store.space()
        return FileSpace(bytes: Int64(clamping: bytes), freeBytes: Int64(clamping: freeBytes))
    }

    var json: JSONValue {
        .object([], ["bytes": .signed(bytes), "free_bytes": .signed(freeBytes), "endpoint": endpoint.map(JSONValue.string)])
    }

    var text: String {
        let file = "The database file" + (endpoint.map { " of \($0)" } ?? "")
        let sizes = "\(file) has \(humanSize(bytes)), of which \(humanSize(freeBytes)) are free.\n"
        guard freeBytes > bytes / 2, freeBytes >= Self.advisedFreeBytesMin else { return sizes }
        return sizes + "Most of the file is free. \"etcdctl defrag\" shrinks the file of a running member.\n"
    }
}
