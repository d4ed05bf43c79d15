// Formats responses in the five output formats of etcdctl. These are functions from messages to bytes, without any input or
// output.

package import EtcdCommandLineKit
import EtcdGoCompatibility
package import EtcdMessages
import FoundationEssentials
package import SwiftProtobuf

/// Formats responses in the selected output format.
package struct Printer: Sendable {
    package enum Format: String, Sendable { case simple, json, protobuf, table, fields }

    package let format: Format
    package let isHex: Bool
    package var valueOnly = false

    package init(format: Format, isHex: Bool = false) {
        self.format = format
        self.isHex = isHex
    }

    /// The exit code for an unsupported output format.
    package static let badFeature: Int32 = 4

    package func unsupported() -> CommandExit {
        CommandExit(Self.badFeature, "\(format.rawValue) not supported as output format")
    }

    /// Formats a message. Throws if the message has no text in the selected format.
    package func bytes<M: SwiftProtobuf.Message>(
        _ message: M,
        simple: String? = nil,
        simpleBytes: (() -> [UInt8])? = nil,
        fields: (() -> String)? = nil,
        table: (() -> String)? = nil,
        json custom: (() throws -> String)? = nil
    ) throws -> [UInt8] {
        switch format {
        case .simple:
            if let simpleBytes { return simpleBytes() }
            return (simple ?? "").rawBytes
        case .json:
            var line: [UInt8] = try custom.map { Array(try $0().utf8) } ?? jsonBytes(message)
            line.append(UInt8(ascii: "\n"))
            return line
        case .protobuf: return try message.serializedBytes()
        case .fields:
            guard let fields else { throw unsupported() }
            return fields().rawBytes
        case .table:
            guard let table else { throw unsupported() }
            return Array(table().utf8)
        }
    }

    // MARK: Parts of responses

    package func pair(_ pair: Mvccpb_KeyValue) -> [UInt8] {
        var lines: [UInt8] = []
        lines.reserveCapacity(pair.key.count + pair.value.count + 2)
        for data in valueOnly ? [pair.value] : [pair.key, pair.value] {
            if isHex { lines += hexText(data) } else { lines += data }
            lines.append(UInt8(ascii: "\n"))
        }
        return lines
    }

    func id(_ number: UInt64) -> String { isHex ? hex(number) : "\(number)" }

    func header(_ header: Etcdserverpb_ResponseHeader) -> String {
        var text = "\"ClusterID\" : \(id(header.clusterID))\n\"MemberID\" : \(id(header.memberID))\n"
        if header.revision > 0 { text += "\"Revision\" : \(header.revision)\n" }
        return text + "\"RaftTerm\" : \(header.raftTerm)\n"
    }

    func fields(_ prefix: String, _ pair: Mvccpb_KeyValue) -> String {
        "\"\(prefix)Key\" : \(pair.key.quoted)\n\"\(prefix)CreateRevision\" : \(pair.createRevision)\n"
            + "\"\(prefix)ModRevision\" : \(pair.modRevision)\n\"\(prefix)Version\" : \(pair.version)\n"
            + "\"\(prefix)Value\" : \(pair.value.quoted)\n"
            + "\"\(prefix)Lease\" : \(isHex ? leaseText(pair.lease) : "\(pair.lease)")\n"
    }

    /// The fields of the header without braces, for responses in which Go embeds the header.
    func flatHeader(_ header: Etcdserverpb_ResponseHeader) throws -> String {
        String(try json(header).dropFirst().dropLast())
    }

    /// A JSON array. An empty list becomes `null`, as in Go.
    func list(_ values: [String]) -> String { values.isEmpty ? "null" : "[\(values.joined(separator: ","))]" }

    // MARK: Keys

    package func get(_ response: Etcdserverpb_RangeResponse) throws -> [UInt8] {
        try bytes(response, simpleBytes: { response.kvs.flatMap(pair) }, fields: { rangeFields(response) })
    }

    func rangeFields(_ response: Etcdserverpb_RangeResponse) -> String {
        header(response.header) + response.kvs.map { fields("", $0) }.joined() + rangeEnding(response)
    }

    func rangeEnding(_ response: Etcdserverpb_RangeResponse) -> String {
        "\"More\" : \(response.more)\n\"Count\" : \(response.count)\n"
    }

    package func put(_ response: Etcdserverpb_PutResponse) throws -> [UInt8] {
        try bytes(response, simpleBytes: { putSimple(response) }, fields: { putFields(response) })
    }

    func putSimple(_ response: Etcdserverpb_PutResponse) -> [UInt8] {
        Array("OK\n".utf8) + (response.hasPrevKv ? pair(response.prevKv) : [])
    }

    func putFields(_ response: Etcdserverpb_PutResponse) -> String {
        header(response.header) + (response.hasPrevKv ? fields("Prev", response.prevKv) : "")
    }

    package func delete(_ response: Etcdserverpb_DeleteRangeResponse) throws -> [UInt8] {
        try bytes(response, simpleBytes: { deleteSimple(response) }, fields: { deleteFields(response) })
    }

    func deleteSimple(_ response: Etcdserverpb_DeleteRangeResponse) -> [UInt8] {
        Array("\(response.deleted)\n".utf8) + response.prevKvs.flatMap(pair)
    }

    func deleteFields(_ response: Etcdserverpb_DeleteRangeResponse) -> String {
        header(response.header) + "\"Deleted\" : \(response.deleted)\n" + response.prevKvs.map { fields("Prev", $0) }.joined()
    }

    package func txn(_ reply: Etcdserverpb_TxnResponse) throws -> [UInt8] {
        try bytes(
            reply,
            simpleBytes: {
                var out = Array((reply.succeeded ? "SUCCESS\n" : "FAILURE\n").utf8)
                for response in reply.responses {
                    out.append(10)
                    switch response.response {
                    case .responseRange(let range): out += range.kvs.flatMap(pair)
                    case .responsePut(let put): out += putSimple(put)
                    case .responseDeleteRange(let delete): out += deleteSimple(delete)
                    default: out += Array("unexpected response \(response)\n".utf8)
                    }
                }
                return out
            },
            fields: {
                header(reply.header) + "\"Succeeded\" : \(reply.succeeded)\n"
                    + reply.responses.map { response -> String in
                        switch response.response {
                        case .responseRange(let range): rangeFields(range)
                        case .responsePut(let put): putFields(put)
                        case .responseDeleteRange(let delete): deleteFields(delete)
                        default: "\"Unknown\" : \"\(response)\"\n"
                        }
                    }.joined()
            },
            json: { try txnJSON(reply) }
        )
    }

    func txnJSON(_ reply: Etcdserverpb_TxnResponse) throws -> String {
        var parts: [String] = []
        if reply.hasHeader { parts.append("\"header\":\(try json(reply.header))") }
        if reply.succeeded { parts.append("\"succeeded\":true") }
        if !reply.responses.isEmpty {
            let responses = try reply.responses.map { response -> String in
                let inner: String
                switch response.response {
                case .responseRange(let range)?: inner = "\"response_range\":\(try json(range))"
                case .responsePut(let put)?: inner = "\"response_put\":\(try json(put))"
                case .responseDeleteRange(let delete)?: inner = "\"response_delete_range\":\(try json(delete))"
                case .responseTxn(let txn)?: inner = "\"response_txn\":\(try txnJSON(txn))"
                case nil: inner = ""
                }
                return "{\"Response\":{\(inner)}}"
            }
            parts.append("\"responses\":[\(responses.joined(separator: ","))]")
        }
        return "{\(parts.joined(separator: ","))}"
    }

    package func watch(_ response: Etcdserverpb_WatchResponse) throws -> [UInt8] {
        try bytes(
            response,
            simpleBytes: {
                response.events.flatMap { event in
                    Array((event.type == .delete ? "DELETE\n" : "PUT\n").utf8)
                        + (event.hasPrevKv ? pair(event.prevKv) : [])
                        + pair(event.kv)
                }
            },
            fields: {
                header(response.header)
                    + response.events.map { event in
                        "\"Type\" : \(event.type == .delete ? "DELETE" : "PUT")\n"
                            + (event.hasPrevKv ? fields("Prev", event.prevKv) : "") + fields("", event.kv)
                    }.joined()
            },
            json: {
                let events = try list(response.events.map { try json($0) })
                return
                    "{\"Header\":\(try json(response.header)),\"Events\":\(events),\"CompactRevision\":\(response.compactRevision),"
                    + "\"Canceled\":\(response.canceled),\"Created\":\(response.created),\"CancelReason\":\(jsonText(response.cancelReason))}"
            }
        )
    }

    // MARK: Leases

    private func lease(
        _ message: some SwiftProtobuf.Message,
        _ head: Etcdserverpb_ResponseHeader,
        id number: Int64,
        simple: String,
        rest: String,
        jsonRest: String
    ) throws -> [UInt8] {
        // Go's etcdctl prints only the encoded header here, because Go's types for these responses embed it.
        if format == .protobuf { return try head.serializedBytes() }
        return try bytes(
            message,
            simple: simple,
            fields: { header(head) + "\"ID\" : \(isHex ? leaseText(number) : "\(number)")\n" + rest },
            json: { "{\(try flatHeader(head)),\(jsonRest)}" }
        )
    }

    package func grant(_ response: Etcdserverpb_LeaseGrantResponse) throws -> [UInt8] {
        try lease(
            response,
            response.header,
            id: response.id,
            simple: "lease \(leaseText(response.id)) granted with TTL(\(response.ttl)s)\n",
            rest: "\"TTL\" : \(response.ttl)\n",
            jsonRest: "\"ID\":\(response.id),\"TTL\":\(response.ttl),\"Error\":\(jsonText(response.error))"
        )
    }

    package func keepAlive(_ response: Etcdserverpb_LeaseKeepAliveResponse) throws -> [UInt8] {
        try lease(
            response,
            response.header,
            id: response.id,
            simple: "lease \(leaseText(response.id)) keepalived with TTL(\(response.ttl))\n",
            rest: "\"TTL\" : \(response.ttl)\n",
            jsonRest: "\"ID\":\(response.id),\"TTL\":\(response.ttl)"
        )
    }

    package func timeToLive(_ response: Etcdserverpb_LeaseTimeToLiveResponse, keys: Bool) throws -> [UInt8] {
        var text = "lease \(leaseText(response.id)) already expired\n"
        if response.grantedTtl != 0 || response.ttl != -1 {
            text = "lease \(leaseText(response.id)) granted with TTL(\(response.grantedTtl)s), remaining(\(response.ttl)s)"
            if keys {
                text += ", attached keys([\(response.keys.map { String(rawBytes: $0) }.joined(separator: " "))])"
            }
            text += "\n"
        }
        let list =
            response.keys.isEmpty
            ? "null" : "[\(response.keys.map { "\"\($0.base64EncodedString())\"" }.joined(separator: ","))]"
        return try lease(
            response,
            response.header,
            id: response.id,
            simple: text,
            rest: "\"TTL\" : \(response.ttl)\n\"GrantedTTL\" : \(response.grantedTtl)\n"
                + response.keys.map { "\"Key\" : \($0.quoted)\n" }.joined(),
            jsonRest: "\"id\":\(response.id),\"ttl\":\(response.ttl),\"granted-ttl\":\(response.grantedTtl),\"keys\":\(list)"
        )
    }

    package func leases(_ response: Etcdserverpb_LeaseLeasesResponse) throws -> [UInt8] {
        // Go's etcdctl prints only the encoded header here, as in `lease`.
        if format == .protobuf { return try response.header.serializedBytes() }
        let list = response.leases.map { "{\"id\":\($0.id)}" }.joined(separator: ",")
        return try bytes(
            response,
            simple: "found \(response.leases.count) leases\n" + response.leases.map { leaseText($0.id) + "\n" }.joined(),
            fields: {
                header(response.header)
                    + response.leases.map { "\"ID\" : \(isHex ? leaseText($0.id) : "\($0.id)")\n" }.joined()
            },
            json: { "{\(try flatHeader(response.header)),\"leases\":[\(list)]}" }
        )
    }
}
