// How long a request may be silent, and whether and when it is tried again.

import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient

struct Patience {
    /// About five seconds of errors, and about a minute where giving up would waste a download or a listing.
    private static let attempts: (usual: Int, midway: Int) = (6, 10)
    /// A lost packet should cost little. The upper end is that of AWS's own clients.
    private static let silences: ClosedRange<Duration> = .seconds(10) ... .seconds(60)
    private static let pauses: ClosedRange<Duration> = .milliseconds(200) ... .seconds(20)
    /// No third attempt begins when the failed ones have taken so long, unless it can allow more.
    private static let wasteMax: Duration = .seconds(55)
    /// A proxy may take a whole body at once, and pass it on at this rate.
    private static let bytesPerSecondMin: Int = 64 << 10

    private let attemptsMax: Int
    private var allowed: Duration
    private var failures: Int = 0
    private var wasted: Duration = .zero
    private var backoff: RetryPause = RetryPause(Self.pauses)

    /// - Parameter usual: how long the last answer of this kind has taken.
    init(attemptsMax: Int, usual: Duration?) {
        self.attemptsMax = attemptsMax
        allowed = min(max((usual ?? .zero) * 2, Self.silences.lowerBound), Self.silences.upperBound)
    }

    /// - Parameter chosen: the user's number of attempts. Too few to grow with get all the time at once.
    init(chosen: Int?, isMidway: Bool, usual: Duration?) {
        let count = chosen ?? (isMidway ? Self.attempts.midway : Self.attempts.usual)
        self.init(attemptsMax: count, usual: count < 3 ? Self.silences.upperBound : usual)
    }

    func silence(sending count: Int) -> Duration {
        allowed + .seconds(count / Self.bytesPerSecondMin)
    }

    /// Some of the work was done, so the earlier failures no longer count.
    mutating func advanced() {
        failures = 0
        wasted = .zero
        backoff.succeeded()
    }

    /// - Parameter asked: the pause that the server wants. The host may halve the result.
    /// - Returns: the pause before the next attempt; nil if there is none.
    mutating func failed(after time: Duration, asked: Duration?) -> Duration? {
        failures += 1
        wasted += time
        let couldAllowMore = time >= allowed && allowed < Self.silences.upperBound
        if couldAllowMore { allowed = min(allowed * 3, Self.silences.upperBound) }
        guard failures < attemptsMax, failures == 1 || couldAllowMore || wasted < Self.wasteMax else { return nil }
        return max(backoff.failed(), min(asked ?? .zero, Self.pauses.upperBound) * 2)
    }
}

extension PeerRequestError {
    /// With the likely cause.
    var advice: String {
        switch self {
        case .timeout: "the server has taken the connection, but stays silent (i/o timeout)"
        case .dialTimeout: "no connection (i/o timeout); check the name servers and firewalls, and whether --backup-proxy is needed"
        case _ where proxyStatus == 407: "\(self); \(Refusal.proxyPassword)"
        case .eof: "the server or a proxy has closed the connection without a response (EOF)"
        case _ where description.contains("unknown authority"): "\(tlsFailureText(description) ?? description); name it in AWS_CA_BUNDLE"
        default: tlsFailureText(description) ?? description
        }
    }
}
