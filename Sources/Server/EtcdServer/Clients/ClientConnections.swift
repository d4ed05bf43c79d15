// Sets up the accepted connections of clients: TLS, and the detection of their protocol.

import EtcdAdmission
import EtcdClientListener
import EtcdHTTP2
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import NIOCore
import NIOPosix

struct ClientConnections: Sendable {
    /// The objects that all client connections of an event loop share.
    private struct Shared {
        let listener: ClientListener
        let tls: ServerTLS?
    }

    let group: MultiThreadedEventLoopGroup
    private let sharedByLoop: [ObjectIdentifier: NIOLoopBound<Shared>]
    private let logger: ServerLogger
    private let readBuffers: AdaptiveRecvByteBufferAllocator

    /// Blocks until each event loop has read the certificates.
    init(_ clients: ClientLoops, _ tls: TLSSettings?, memoryBytes: Int, _ logger: ServerLogger) throws {
        let readBytes: Int = min(max(memoryBytes / Limits.memoryPerReadByte, Limits.readBufferBytesMin), Limits.readBufferBytesMax)
        readBuffers = AdaptiveRecvByteBufferAllocator(minimum: 64, initial: 2048, maximum: readBytes)
        let shared = try clients.loops.map { loop in
            try loop.eventLoop.submit {
                let shared = Shared(listener: loop.listener.value, tls: try tls.map { try ServerTLS($0) })
                return (ObjectIdentifier(loop.eventLoop), NIOLoopBound(shared, eventLoop: loop.eventLoop))
            }.wait()
        }
        sharedByLoop = Dictionary(uniqueKeysWithValues: shared)
        group = clients.group
        self.logger = logger
    }

    /// Called on the connection's event loop.
    func prepare(_ channel: any Channel, of port: ClientPort) throws {
        guard let shared = sharedByLoop[ObjectIdentifier(channel.eventLoop)]?.value else {
            throw ChannelError.inappropriateOperationForState
        }
        // A client that has already reset its connection has no address. Its requests can still be read, and would count for nobody
        // in the limits and the access log.
        if !port.url.isSocket, channel.remoteAddress == nil { throw ChannelError.ioOnClosedChannel }
        try channel.syncOptions?.setOption(.maxMessagesPerRead, value: 1)
        try channel.syncOptions?.setOption(.recvAllocator, value: readBuffers)
        let prepare = { [logger, traffic = port.traffic] isSecure in
            try Self.prepare(channel, shared.listener, isSecure ? shared.tls : nil, traffic, logger)
        }
        switch port.schemes {
        case .plain: try prepare(false)
        case .secure: try prepare(true)
        case .both: try channel.pipeline.syncOperations.addHandler(SchemeSniffer(prepare))
        }
    }

    /// Prepares a connection of a client port; on its event loop.
    private static func prepare(
        _ channel: any Channel, _ listener: ClientListener, _ tls: ServerTLS?, _ traffic: PortTraffic, _ logger: ServerLogger
    ) throws {
        let pipeline = ClientPipeline(listener, traffic: traffic, isSecure: tls != nil)
        if let tls {
            let remote = channel.remoteAddress?.hostAndPort ?? ""
            try channel.pipeline.syncOperations.addHandler(listener.makeHandshakeGate(channel))
            try tls.secure(
                channel, identified: { [weak pipeline] name in pipeline?.certificateName = name },
                rejected: { reason in
                    logger.warn(
                        "rejected connection on client endpoint",
                        [.string("remote-addr", remote), .string("server-name", ""), .error(reason)])
                })
        }
        try channel.pipeline.syncOperations.addHandler(pipeline.makeSniffer())
    }
}
