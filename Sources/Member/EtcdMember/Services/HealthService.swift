// gRPC's health service.

import EtcdBase
import EtcdMessages
import EtcdWireFormat

final class HealthService {
    /// The feature gate `StopGRPCServiceOnDefrag`: the member reports NOT_SERVING during a defragmentation.
    private let stopsOnDefragmentation: Bool
    private var isDefragmenting = false { didSet { notifyWatchers() } }
    var isAside: Bool = false { didSet { notifyWatchers() } }
    private var isServing: Bool = true
    /// Streams that are notified when the serving status changes.
    private var watchers: [any ResponseWriter] = []

    init(_ settings: ServiceSettings) { stopsOnDefragmentation = settings.stopsServingOnDefragmentation }

    func check(_ request: Bytes, _ writer: any ResponseWriter) throws(EtcdError) {
        if try !Self.service(request).isEmpty { throw EtcdError(code: .notFound, message: "unknown service") }
        writer.succeed(servingStatus)
    }

    /// Sends the serving status, now and after each change. The stream stays open until the member stops.
    func watch(_ request: Bytes, _ writer: any ResponseWriter) throws(EtcdError) {
        guard try Self.service(request).isEmpty else { return writer.send([0x08, 0x03]) }
        writer.send(servingStatus)
        watchers.append(writer)
    }

    func list(_ request: Bytes, _ writer: any ResponseWriter) throws(EtcdError) {
        _ = try Self.service(request)
        var entry = WireWriter()
        entry.explicit(2, servingStatus)
        var response = WireWriter()
        response.explicit(1, entry.bytes)
        writer.succeed(response.bytes)
    }

    /// To be called when the first defragmentation begins and when the last one ends.
    func defragmentationChanged(isUnderWay: Bool) { isDefragmenting = isUnderWay }

    private func notifyWatchers() {
        let refuses = isAside || isDefragmenting && stopsOnDefragmentation
        guard isServing == refuses else { return }
        isServing.toggle()
        forgetClosedStreams()
        for writer in watchers { writer.send(servingStatus) }
    }

    /// SERVING or NOT_SERVING, as a message of the health service.
    private var servingStatus: Bytes { [0x08, isServing ? 0x01 : 0x02] }

    /// Called a few times a second, so that streams that have ended don't stay in memory until the next change.
    func forgetClosedStreams() { watchers.removeAll { !$0.isOpen } }

    /// The service that a request names. The empty name stands for the whole member.
    private static func service(_ request: Bytes) throws(EtcdError) -> String {
        try decode(request, Grpc_Health_V1_HealthCheckRequest.init(decoding:)).service
    }
}
