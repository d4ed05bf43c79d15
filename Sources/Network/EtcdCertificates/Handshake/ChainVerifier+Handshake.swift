// Verifies the certificates of a handshake without letting one client delay the others.

import Dispatch
package import NIOCore
package import NIOSSL
import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The certificates of a handshake that were accepted.
package struct VerifiedCertificates: Sendable {
    /// All that the other side has sent, its own first.
    package let presented: [ParsedCertificate]
    /// From the other side's certificate to the anchor.
    package let chain: [ParsedCertificate]
}

extension ChainVerifier {
    /// Ordinary chains are within these limits. They are verified at once, and so within the turn of their handshake.
    private static let ordinaryBytesMax = 16 << 10, ordinarySignaturesMax = 6

    /// Must be called on the channel's event loop. An expensive search continues on another thread.
    package func verify(_ presented: [NIOSSLCertificate], host: String?, on channel: any Channel) -> EventLoopFuture<VerifiedCertificates> {
        let encoded = presented.map { (try? $0.toDERBytes()) ?? [] }
        if encoded.reduce(0, { $0 + $1.count }) <= Self.ordinaryBytesMax {
            do {
                return channel.eventLoop.makeSucceededFuture(try verifyNow(encoded, host, signaturesMax: Self.ordinarySignaturesMax))
            } catch {
                if error.kind != .signatureLimit { return channel.eventLoop.makeFailedFuture(error) }
            }
        }
        let promise = channel.eventLoop.makePromise(of: VerifiedCertificates.self)
        VerificationQueue.shared.add(for: channel.remoteAddress?.ipAddress ?? "") {
            promise.completeWith(
                Result {
                    guard channel.isActive else { throw ChannelError.ioOnClosedChannel }
                    return try verifyNow(encoded, host, signaturesMax: Self.signaturesMax)
                })
        }
        return promise.futureResult
    }

    private func verifyNow(_ encoded: [[UInt8]], _ host: String?, signaturesMax: Int) throws(CertificateError) -> VerifiedCertificates {
        var presented: [ParsedCertificate] = []
        for bytes in encoded {
            do { presented.append(try ParsedCertificate(bytes)) } catch {
                throw CertificateError("tls: failed to parse certificate: \(error)")
            }
        }
        do {
            let chain = try verify(presented, host: host, now: Int64(Date().timeIntervalSince1970), signaturesMax: signaturesMax)
            return VerifiedCertificates(presented: presented, chain: chain)
        } catch {
            throw CertificateError("tls: failed to verify certificate: \(error)", kind: error.kind)
        }
    }
}

/// Runs expensive verifications on one thread. The addresses that wait get one verification each in rotation.
final class VerificationQueue: Sendable {
    typealias Job = @Sendable () -> Void

    private struct State {
        var jobs: [String: ArraySlice<Job>] = [:]
        /// The addresses with jobs, the next one first.
        var order: ArraySlice<String> = []
    }

    static let shared = VerificationQueue()

    private let state = Mutex(State())
    private let thread = DispatchQueue(label: "etcd-verify")

    func add(for address: String, _ job: @escaping Job) {
        state.withLock { state in
            if state.jobs[address] == nil { state.order.append(address) }
            state.jobs[address, default: []].append(job)
        }
        thread.async { self.next()?() }
    }

    private func next() -> Job? {
        state.withLock { state in
            guard let address = state.order.popFirst() else { return nil }
            let job = state.jobs[address]?.popFirst()
            if state.jobs[address]?.isEmpty == false { state.order.append(address) } else { state.jobs[address] = nil }
            return job
        }
    }
}
