// The settings of a client port, as the flags say.

import EtcdAdmission
import EtcdBase
import EtcdClientListener
import EtcdHTTP2
import EtcdListener
import EtcdMember
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore

extension ClientListenerSettings {
    init(_ configuration: ServerConfiguration) {
        let requests = configuration.requests
        self.init(
            http2: HTTP2ServerSettings(
                // The limit is the largest request plus 512 KiB for the rest of its message, as in etcd.
                messageBytesMax: requests.messageBytesMax,
                concurrentStreamsMax: requests.maxConcurrentStreams,
                pingIntervalMin: TimeAmount(requests.keepAliveMinTime), keepaliveInterval: TimeAmount(requests.keepAliveInterval),
                keepaliveTimeout: TimeAmount(requests.keepAliveTimeout)),
            servesGateway: requests.enableGRPCGateway,
            hostNames: Set(configuration.security.hostWhitelist.map { IPAddress.normalized($0) }))
        origins = OriginPolicy(
            allowed: configuration.security.cors,
            ownNames: configuration.listen.advertiseClientURLs.map(\.hostname) + configuration.security.hostWhitelist)
        trustsCertificates = configuration.security.client.clientCertAuth
        requestLimits = RequestLimits(transactionOperationsMax: requests.effectiveTxnOps)
        commandLine = configuration.commandLine
        openFilesMax = UInt64(DescriptorBudget.processLimit ?? 0)
        servesProfiles = configuration.monitoring.enablePprof || configuration.logging.level == .debug
    }
}
