// The process's limit of open files, and how the ports share it.

import Glibc

/// The number of connections for each kind of port. Each kind has a share of its own, so that a flood of connections to one port
/// leaves the others usable.
package struct DescriptorBudget: Sendable, Equatable {
    /// For the log, the database and outgoing connections. With the smallest shares of the two other kinds of ports, these are the
    /// 150 descriptors that etcd withholds from clients.
    private static let reserved = 86
    /// An event loop has a selector, a timer and an event.
    private static let perEventLoop = 3

    package let clients: Int
    package let peers: Int
    package let metrics: Int

    /// - Parameter limit: the limit of open files; nil if there is none.
    package init(limit: Int?, eventLoops: Int) {
        let limit = limit ?? Int(Int32.max)
        peers = max(48, limit / 16)
        metrics = max(16, limit / 64)
        clients = max(16, limit - Self.reserved - Self.perEventLoop * eventLoops - peers - metrics)
    }

    /// The limit for the client ports. Idle clients stay connected, because they may be watching.
    package func clientLimit() -> ConnectionLimit { ConnectionLimit(clients) }

    /// The limit for the peer ports. A stream has heartbeats, and a request ends, within half of the idle time.
    package func peerLimit() -> ConnectionLimit { ConnectionLimit(peers, idleAfter: .seconds(10)) }

    /// The limit for the metrics ports. Probes of health must get through quickly, or the process would be restarted.
    package func metricsLimit() -> ConnectionLimit { ConnectionLimit(metrics, idleAfter: .milliseconds(250)) }

    /// The process's limit of open files; nil if there is none, or if the system does not report it.
    package static var processLimit: Int? {
        var limits = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limits) == 0, limits.rlim_cur < rlim_t(Int32.max) else {
            return nil
        }
        return Int(limits.rlim_cur)
    }

    /// Raises the process's limit to the highest value that the administrator allows, and divides it. Shells and systemd set a lower
    /// limit, because some programs loop over all descriptor numbers.
    package static func raisingProcessLimit(eventLoops: Int) -> DescriptorBudget {
        var limits = rlimit()
        if getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limits) == 0, limits.rlim_cur < limits.rlim_max {
            limits.rlim_cur = limits.rlim_max
            _ = setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limits)
        }
        return DescriptorBudget(limit: processLimit, eventLoops: eventLoops)
    }
}
