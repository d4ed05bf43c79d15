// Distributed tracing: sends the spans of calls to an OTLP collector if the flags enable it.

import EtcdBase
import EtcdClientListener
import EtcdGoCompatibility
import EtcdMember
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import EtcdTraceExport
import EtcdTracing
import FoundationEssentials
import NIOCore

extension EtcdServer {
    /// Creates the exporter that sends spans to the collector; nil if tracing is disabled.
    func traceExporter() throws -> TraceExporter? {
        let tracing = configuration.tracing
        guard tracing.enabled else { return nil }
        guard let address = CollectorAddress(tracing.address) else {
            throw ServerStartError(description: "invalid distributed tracing address \"\(tracing.address)\"")
        }
        let resource = TraceResource.attributes(
            service: tracing.serviceName,
            instance: tracing.instanceID,
            environment: ProcessInfo.processInfo.environment[TraceResource.variable]
        )
        let logger = logger
        let exporter = try TraceExporter(to: address, resource: resource) { report in
            switch report {
            case .failing(let reason):
                logger.warn("failed to export traces", [.string("address", tracing.address), .error(reason)])
            case .works(let lost):
                logger.info("exporting traces again", [.string("address", tracing.address), .int("lost-spans", lost)])
            }
        }
        logger.debug(
            "distributed tracing enabled",
            [
                .string("address", tracing.address), .string("service-name", tracing.serviceName),
                .string("service-instance-id", tracing.instanceID),
                .int("sampling-rate", tracing.samplingRatePerMillion),
            ]
        )
        logger.info("distributed tracing setup enabled")
        return exporter
    }
}

extension MemberHost {
    /// How long finished spans wait at most before they are sent, as in etcd.
    static let spanDelay = TimeAmount.seconds(5)

    /// The tracer of clients' calls.
    static func tracer(_ exporter: TraceExporter, _ configuration: ServerConfiguration) -> Tracer {
        Tracer(
            Sampler(perMillion: Int(configuration.tracing.samplingRatePerMillion)), seed: .random(in: 0...UInt64.max),
            clock: Self.now, unixOffset: Self.unixOffset
        ) { exporter.post($0) }
    }

    func flushSpans() {
        guard let tracer = clientLoops.tracer else { return }
        tracer.unixOffset = Self.unixOffset
        tracer.flush()
    }

    /// The difference between Unix time and `now()`, in nanoseconds.
    static var unixOffset: Int64 { HostClock.unixOffset }
}
