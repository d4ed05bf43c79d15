// Prints responses about members, endpoints and alarms.

import EtcdCommandLineKit
import EtcdGoCompatibility
package import EtcdMessages
package import SwiftProtobuf

/// The result of a health check of one endpoint.
package struct EndpointHealth: Sendable {
    package var endpoint: String
    package var isHealthy: Bool
    package var took: String
    package var error: String
}

extension Printer {
    func memberRows(_ members: [Etcdserverpb_Member]) -> [[String]] {
        members.map {
            [
                hex($0.id), $0.name.isEmpty ? "unstarted" : "started", $0.name, $0.peerUrls.joined(separator: ","),
                $0.clientUrls.joined(separator: ","), "\($0.isLearner)",
            ]
        }
    }

    package func members(_ response: Etcdserverpb_MemberListResponse) throws -> [UInt8] {
        let rows = memberRows(response.members)
        return try bytes(
            response,
            simple: rows.map { $0.joined(separator: ", ") + "\n" }.joined(),
            fields: {
                header(response.header)
                    + response.members.map { member in
                        "\"ID\" : \(id(member.id))\n\"Name\" : \(member.name.quoted)\n"
                            + member.peerUrls.map { "\"PeerURL\" : \($0.quoted)\n" }.joined()
                            + member.clientUrls.map { "\"ClientURL\" : \($0.quoted)\n" }.joined()
                            + "\"IsLearner\" : \(member.isLearner)\n\n"
                    }.joined()
            },
            table: { TextTable.drawing(["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], rows) },
            json: isHex ? { hexMembers(response.header, nil, response.members) } : nil
        )
    }

    /// Prints the response to a change of the members.
    package func memberChange(
        _ message: some SwiftProtobuf.Message,
        simple: String,
        header head: Etcdserverpb_ResponseHeader,
        member: Etcdserverpb_Member? = nil,
        members: [Etcdserverpb_Member]
    ) throws -> [UInt8] {
        try bytes(message, simple: simple, json: isHex ? { hexMembers(head, member, members) } : nil)
    }

    private func hexMembers(
        _ head: Etcdserverpb_ResponseHeader,
        _ member: Etcdserverpb_Member?,
        _ members: [Etcdserverpb_Member]
    ) -> String {
        func text(_ member: Etcdserverpb_Member) -> String {
            var text = "{\"ID\":\"\(hex(member.id))\""
            if !member.name.isEmpty { text += ",\"name\":\(jsonText(member.name))" }
            if !member.peerUrls.isEmpty {
                text += ",\"peerURLs\":[\(member.peerUrls.map(jsonText).joined(separator: ","))]"
            }
            if !member.clientUrls.isEmpty {
                text += ",\"clientURLs\":[\(member.clientUrls.map(jsonText).joined(separator: ","))]"
            }
            if member.isLearner { text += ",\"isLearner\":true" }
            return text + "}"
        }
        var header = "{\"cluster_id\":\"\(hex(head.clusterID))\",\"member_id\":\"\(hex(head.memberID))\""
        if head.revision != 0 { header += ",\"revision\":\(head.revision)" }
        if head.raftTerm != 0 { header += ",\"raft_term\":\(head.raftTerm)" }
        return "{\"header\":\(header)}" + (member.map { ",\"member\":\(text($0))" } ?? "")
            + ",\"members\":[\(members.map(text).joined(separator: ","))]}"
    }

    package func health(_ list: [EndpointHealth]) throws -> (out: String, error: String) {
        switch format {
        case .simple:
            return (
                list.filter { $0.error.isEmpty }.map {
                    "\($0.endpoint) is healthy: successfully committed proposal: took = \($0.took)\n"
                }.joined(),
                list.filter { !$0.error.isEmpty }.map {
                    "\($0.endpoint) is unhealthy: failed to commit proposal: \($0.error)\n"
                }.joined()
            )
        case .json:
            let rows = list.map {
                "{\"endpoint\":\(jsonText($0.endpoint)),\"health\":\($0.isHealthy),\"took\":\(jsonText($0.took))"
                    + ($0.error.isEmpty ? "" : ",\"error\":\(jsonText($0.error))") + "}"
            }
            return (self.list(rows) + "\n", "")
        case .fields:
            return (
                list.map {
                    "\"Endpoint\" : \($0.endpoint.quoted)\n\"Health\" : \($0.isHealthy)\n\"Took\" : \($0.took)\n\"Error\" : \($0.error)\n\n"
                }.joined(), ""
            )
        case .table:
            return (
                TextTable.drawing(
                    ["endpoint", "health", "took", "error"],
                    list.map { [$0.endpoint, "\($0.isHealthy)", $0.took, $0.error] }
                ), ""
            )
        case .protobuf: throw unsupported()
        }
    }

    package func status(_ list: [(endpoint: String, response: Etcdserverpb_StatusResponse)]) throws -> String {
        let rows = list.map { endpoint, response -> [String] in
            let unused = response.dbSize > 0 ? 100 - response.dbSizeInUse * 100 / response.dbSize : 0
            return [
                endpoint, hex(response.header.memberID), response.version, response.storageVersion, humanSize(response.dbSize),
                humanSize(response.dbSizeInUse), "\(unused)%", humanSize(response.dbSizeQuota),
                "\(response.leader == response.header.memberID)", "\(response.isLearner)", "\(response.raftTerm)",
                "\(response.raftIndex)",
                "\(response.raftAppliedIndex)", response.errors.joined(separator: ", "), response.downgradeInfo.targetVersion,
                "\(response.downgradeInfo.enabled)",
            ]
        }
        switch format {
        case .simple: return rows.map { $0.joined(separator: ", ") + "\n" }.joined()
        case .json:
            return try self.list(
                list.map { "{\"Endpoint\":\(jsonText($0.endpoint)),\"Status\":\(try json($0.response))}" }
            ) + "\n"
        case .table:
            return TextTable.drawing(
                [
                    "endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use",
                    "quota", "is leader",
                    "is learner", "raft term", "raft index", "raft applied index", "errors", "downgrade target version",
                    "downgrade enabled",
                ],
                rows
            )
        case .fields:
            return list.map { endpoint, response in
                header(response.header)
                    + "\"Version\" : \(response.version.quoted)\n\"StorageVersion\" : \(response.storageVersion.quoted)\n"
                    + "\"DBSize\" : \(response.dbSize)\n\"DBSizeInUse\" : \(response.dbSizeInUse)\n\"DBSizeQuota\" : \(response.dbSizeQuota)\n"
                    + "\"Leader\" : \(response.leader)\n\"IsLearner\" : \(response.isLearner)\n\"RaftIndex\" : \(response.raftIndex)\n"
                    + "\"RaftAppliedIndex\" : \(response.raftAppliedIndex)\n"
                    + "\"Errors\" : [\(response.errors.joined(separator: " "))]\n\"Endpoint\" : \(endpoint.quoted)\n"
                    + "\"DowngradeTargetVersion\" : \(response.downgradeInfo.targetVersion.quoted)\n"
                    + "\"DowngradeEnabled\" : \(response.downgradeInfo.enabled)\n\n"
            }.joined()
        case .protobuf: throw unsupported()
        }
    }

    package func hashKV(_ list: [(endpoint: String, response: Etcdserverpb_HashKVResponse)]) throws -> String {
        let rows = list.map { [$0.endpoint, "\($0.response.hash)", "\($0.response.hashRevision)"] }
        switch format {
        case .simple: return rows.map { $0.joined(separator: ", ") + "\n" }.joined()
        case .json:
            return try self.list(
                list.map { "{\"Endpoint\":\(jsonText($0.endpoint)),\"HashKV\":\(try json($0.response))}" }
            ) + "\n"
        case .table: return TextTable.drawing(["endpoint", "hash", "hash_revision"], rows)
        case .fields:
            return list.map {
                header($0.response.header) + "\"Endpoint\" : \($0.endpoint.quoted)\n\"Hash\" : \($0.response.hash)\n"
                    + "\"HashRevision\" : \($0.response.hashRevision)\n\n"
            }.joined()
        case .protobuf: throw unsupported()
        }
    }

    package func alarms(_ response: Etcdserverpb_AlarmResponse) throws -> [UInt8] {
        try bytes(
            response,
            simple: response.alarms.map { "memberID:\($0.memberID) alarm:\($0.alarm.name)\n" }.joined(),
            fields: {
                header(response.header)
                    + response.alarms.map { "\"MemberID\" : \(id($0.memberID))\n\"AlarmType\" : \($0.alarm.name)\n\n" }
                    .joined()
            }
        )
    }
}

extension Etcdserverpb_AlarmType {
    var name: String {
        switch self {
        case .none: "NONE"
        case .nospace: "NOSPACE"
        case .corrupt: "CORRUPT"
        case .UNRECOGNIZED(let number): "\(number)"
        }
    }
}
