// Keeps `member/history`, from which backups take their identity. Once after each start, the note is compared with the WAL and, if that
// lacks its beginning, with the notes of the other members.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdHTTPClient
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore
import NIOHTTP1
import NIOPosix

/// Confined to the member's event loop.
final class HistoryKeeper {
    /// Where members of this program respond on the peer port.
    static let path = "/members/history"
    /// The first backup of a member waits for the others, so one that is down must not take long.
    private static let timeout = TimeAmount.seconds(1)
    /// The WAL records a commit shortly after the entry itself. So a search that finds no request is repeated, but not for long.
    private static let (searchesMax, searchPause) = (5, TimeAmount.milliseconds(200))

    private weak var member: MemberHost?
    private let pool: NIOThreadPool
    private var note = HistoryNote()
    private var isSettled = false
    private var searches = 0
    /// Only the thread for backups waits, and it asks again after a timeout.
    private var waiting: ((HistoryNote) -> Void)?

    init(_ member: MemberHost, _ pool: NIOThreadPool) {
        self.member = member
        self.pool = pool
        do {
            note = try member.files.history()
        } catch {
            member.logger.warn("the note of the cluster's history cannot be read, and is made anew", [.error(error)])
        }
    }

    func whenSettled(_ done: @escaping (HistoryNote) -> Void) {
        if isSettled { done(note) } else { waiting = done }
    }

    func response(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        guard let member, member.state.identity.isNamed(in: request.headers) else {
            return .text(412, "cluster ID mismatch")
        }
        return PeerResponse(status: 200, headers: ["Content-Type": "application/octet-stream"], body: note.encoded)
    }

    /// To be called when the member has published itself, because its log has a request then.
    func settle() {
        guard let member, !member.lifecycle.ignoresEvents else { return }
        searches += 1
        let entries = AppliedEntries(POSIXFileSystem(), walDirectory: member.configuration.effectiveWALDirectory)
        let applied = member.appliedIndex
        let search = member.whenDurable(applied).flatMap { [pool, loop = member.eventLoop] in
            pool.runIfActive(eventLoop: loop) { entries.history(upTo: applied) }
        }
        search.assumeIsolated().whenSuccess { [self] found in
            guard found.isWhole else { return askOthers(adding: found.note) }
            var corrected = note
            corrected.settle(by: found, others: [])
            keep(corrected)
        }
    }

    private func askOthers(adding own: HistoryNote) {
        guard let member, !member.lifecycle.ignoresEvents, let client = member.transport?.client else { return }
        let others = member.membership.members.filter { $0.id != member.memberID }
        let headers: HTTPHeaders = member.state.identity.headers
        PeerFanout(client: client, timeout: Self.timeout).send(others, "GET", Self.path, headers: headers) { [self] responses in
            var merged = note
            // Members of Go etcd respond with 404.
            let others = responses.compactMap(\.1).filter { $0.status == 200 }.compactMap { HistoryNote(decoding: $0.body) }
            merged.settle(by: (own, false), others: others)
            guard merged.id == nil, searches < Self.searchesMax else { return keep(merged) }
            self.member?.eventLoop.assumeIsolated().scheduleTask(in: Self.searchPause) { self.settle() }
        }
    }

    private func keep(_ settled: HistoryNote) {
        if settled != note, let member {
            pool.submit { [files = member.files, logger = member.logger] state in
                guard case .active = state else { return }
                do throws(FileError) {
                    try files.write(.history, settled)
                } catch {
                    logger.warn("failed to note the cluster's history; the next start tries again", [.error(error)])
                }
            }
        }
        (note, isSettled) = (settled, true)
        waiting.take()?(settled)
    }
}
