// Asks all members for their status and for comparable hashes of their keys. It needs no quorum, and changes nothing.

import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import SwiftProtobuf

enum MemberQueries {
    /// How long a member may take to respond with its status or its list of members.
    static let statusTimeout = Duration.seconds(2)
    /// How long a member may take to hash its keys, unless the user has set a timeout. It is enough for the largest databases.
    private static let hashTimeout = Duration.seconds(300)
    /// The maximal number of attempts to get comparable hashes of the keys. An attempt fails if the history is compacted after one
    /// member has computed its hash and before another one has.
    private static let hashAttemptsMax = 4

    /// The status of each member. Those that do not respond have a failure, and no endpoint.
    static func statuses(_ members: [Etcdserverpb_Member], _ context: Context) async -> [MemberReport] {
        await inParallel(members) { member in
            var report = MemberReport(member)
            for endpoint in member.clientUrls where report.endpoint == nil {
                let status = try? await context.client.call(.status, .withReport, at: endpoint, timeout: statusTimeout)
                // From here, an address such as localhost may lead to another member.
                if let status, status.header.memberID == member.id { (report.status, report.endpoint) = (status, endpoint) }
            }
            if report.endpoint == nil { report.failure = "it does not respond" }
            return report
        }
    }

    /// The same with the hashes of the voters.
    static func reports(_ members: [Etcdserverpb_Member], _ context: Context) async -> [MemberReport] {
        let reports = await statuses(members, context)
        guard reports.count(where: { $0.endpoint != nil && !$0.member.isLearner }) > 1 else { return reports }
        let timeout = Settings.isSet("command-timeout", context.invocation) ? nil : hashTimeout
        // A member that could not hash its keys may have found damage in the attempt.
        return await inParallel(await addHashes(reports, context, timeout: timeout)) { hashed in
            var report = hashed
            if report.hash == nil, let endpoint = report.endpoint,
                let status = try? await context.client.call(.status, .withReport, at: endpoint, timeout: statusTimeout)
            {
                report.status = status
            }
            return report
        }
    }

    /// Adds the hashes of the voters that have responded. All are of the same revision.
    /// - Parameter timeout: nil for the usual timeout of a request.
    static func addHashes(_ before: [MemberReport], _ context: Context, timeout: Duration? = nil) async -> [MemberReport] {
        var reports = before
        let voters = reports.indices.filter { reports[$0].endpoint != nil && !reports[$0].member.isLearner }
        let endpoints = voters.compactMap { reports[$0].endpoint }
        for attempt in 0..<hashAttemptsMax {
            // Asked for the revision of a compaction, a member responds with the hash that it remembers from before that compaction,
            // or with a new one if it has restarted, or with an error if it is etcd 3.5. An idle cluster stays at that revision. For
            // revision 0, the newest, all members compute a new hash.
            let asked = await inParallel(endpoints) { try? await context.client.call(.status, .init(), at: $0).header.revision }
            let revisions = Set(asked.compactMap { $0 })
            // Writes can spoil an attempt with the newest revision, so every other attempt names one.
            let revision = revisions.count == 1 && attempt % 2 == 0 ? 0 : revisions.min() ?? 0
            let results = await inParallel(endpoints) { endpoint -> Result<Etcdserverpb_HashKVResponse, ClientError> in
                do throws(ClientError) {
                    return .success(
                        try await context.client.call(.hashKV, .with { $0.revision = revision }, at: endpoint, timeout: timeout))
                } catch {
                    return .failure(error)
                }
            }
            let hashes = results.map { try? $0.get() }
            // etcd 3.5 does not say which revision it has hashed.
            let hashed = Set(hashes.compactMap { $0 }.map { $0.hashRevision == 0 ? $0.header.revision : $0.hashRevision })
            if revision == 0, hashed.count > 1 { continue }
            for (index, hash) in zip(voters, hashes) { reports[index].hash = hash }
            let isLate = results.contains { if case .failure(let error) = $0 { error.code == .deadlineExceeded } else { false } }
            if isLate || (!hashes.contains(nil) && Set(hashes.map { $0?.compactRevision }).count <= 1) { break }
        }
        return reports
    }
}
