// Probes a peer at regular intervals to measure the round-trip time and the difference of the clocks, and logs problems.

import EtcdBase
import EtcdHTTPClient
import NIOCore
import NIOHTTP1

final class Prober {
    /// etcd probes its connections for snapshots and for messages apart, and reports both. Here both are dialed alike, so one probe does.
    private static let reportedNames: [String] = ["ROUND_TRIPPER_SNAPSHOT", "ROUND_TRIPPER_RAFT_MESSAGE"]
    /// The largest clock difference that is not reported, in seconds. A greater difference harms leases and certificates.
    private static let clockDriftMax = 1.0

    private let peer: Peer
    private(set) var status = ProbeStatus()
    private var probe: Scheduled<Void>?
    private var report: Scheduled<Void>?
    private var picker: URLPicker
    /// Changes with each stop, so that responses to earlier probes are ignored.
    private var generation = 0

    init(_ peer: Peer) {
        self.peer = peer
        picker = URLPicker(peer.picker.urls)
    }

    /// As in etcd, the first probe waits for one interval. A member that was just added does not run yet.
    func start() {
        scheduleReport()
        scheduleProbe()
    }

    private func scheduleProbe() {
        probe = peer.loop.assumeIsolated().scheduleTask(in: peer.settings.probeInterval) { [weak self] in self?.send() }
    }

    func stop() {
        generation += 1
        probe?.cancel()
        report?.cancel()
    }

    func restart() {
        stop()
        status = ProbeStatus()
        picker = URLPicker(peer.picker.urls)
        start()
    }

    private func send() {
        let url = picker.picked
        let begun = NIODeadline.now()
        let current = generation
        scheduleProbe()
        peer.transport.poller.request(
            "GET", url, path: "/raft/probing", headers: [:], body: Bytes(), timeout: peer.settings.readTimeout
        ) { [weak self] result in
            guard let self, current == generation else { return }
            record(result, url, begun)
        }
    }

    private func record(_ result: Result<PeerResponse, any Error>, _ url: PeerURL, _ begun: NIODeadline) {
        switch result {
        case .success(let response) where response.status == 200:
            if let probe = ProbeResponse(response.body), probe.isHealthy {
                let took = Double((NIODeadline.now() - begun).nanoseconds) / 1e9
                return status.record(roundTripSeconds: took, remote: probe.now, local: wallTime())
            }
            status.recordFailure("")
        case .success(let response): status.recordFailure("got unexpected HTTP status code \(response.status) from \(url)/raft/probing")
        case .failure(let error): status.recordFailure(PeerRequestError(error).description)
        }
        picker.failed(url)
    }

    private func scheduleReport() {
        let interval = status.isHealthy ? peer.settings.probeQuietInterval : peer.settings.probeReportInterval
        report = peer.loop.assumeIsolated().scheduleTask(in: interval) { [weak self] in self?.notify() }
    }

    private func notify() {
        for name in Self.reportedNames {
            if !status.isHealthy { log("prober detected unhealthy status", name) }
            if status.clockDifferenceSeconds > Self.clockDriftMax { log("prober found high clock drift", name, withDrift: true) }
            peer.transport.delegate?.observe(.roundTrip(to: peer.id, status.smoothedRoundTripSeconds))
        }
        scheduleReport()
    }

    private func log(_ message: String, _ name: String, withDrift: Bool = false) {
        var line = PeerLogLine(.warning, message, ["round-tripper-name": .text(name), "remote-peer-id": .id(peer.id)])
        if withDrift { line.fields.append(("clock-drift", .seconds(status.clockDifferenceSeconds))) }
        line.fields.append(("rtt", .seconds(status.smoothedRoundTripSeconds)))
        if !status.reason.isEmpty { line.fields.append(("error", .text(status.reason))) }
        peer.transport.log(line)
    }
}
