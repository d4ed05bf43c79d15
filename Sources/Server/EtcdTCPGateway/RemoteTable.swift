// Chooses the member for the next connection among the reachable members of the best priority: at random by weight, or in
// rotation if none has a weight.

import EtcdBase

/// The members behind a gateway, and which of them are reachable.
package struct RemoteTable: Sendable {
    /// A member's address, with the priority and weight of its SRV record if it has one.
    package struct Remote: Sendable, Equatable {
        package let host: String
        package let port: Int
        /// Lower values are preferred. Members with a higher value are used only while no better one is reachable.
        package let priority: UInt16
        /// The share of connections among members with the same priority; 0 if not specified.
        package let weight: UInt16

        package init(host: String, port: Int, priority: UInt16 = 0, weight: UInt16 = 0) {
            self.host = host
            self.port = port
            self.priority = priority
            self.weight = weight
        }

        /// `host:port`, with brackets around an IPv6 address.
        package var address: String { HostPort(host: host, port: port).description }
    }

    package let remotes: [Remote]
    private var isActive: [Bool]
    private var turn = 0

    /// If other members have weights, members without one get one connection in 100 (RFC 2782: "a very small chance").
    private static let unweightedOdds = 100

    package init(_ remotes: [Remote]) {
        self.remotes = remotes
        isActive = remotes.map { _ in true }
    }

    /// - Parameter rng: returns a random number from 0 up to, but not including, its argument.
    /// - Returns: the index of a member in `remotes`; nil if all are inactive.
    package mutating func pick(_ rng: (Int) -> Int) -> Int? {
        let active = remotes.indices.filter { isActive[$0] }
        guard let best = active.map({ remotes[$0].priority }).min() else { return nil }
        let peers = active.filter { remotes[$0].priority == best }
        let weighted = peers.filter { remotes[$0].weight > 0 }
        let unweighted = peers.filter { remotes[$0].weight == 0 }
        if weighted.isEmpty || (!unweighted.isEmpty && rng(Self.unweightedOdds) == 0) {
            defer { turn &+= 1 }
            return unweighted[turn % unweighted.count]
        }
        var rest = rng(weighted.reduce(0) { $0 + Int(remotes[$1].weight) })
        for position in weighted {
            rest -= Int(remotes[position].weight)
            if rest < 0 { return position }
        }
        return weighted.last
    }

    package mutating func deactivate(_ position: Int) { isActive[position] = false }
    package mutating func activate(_ position: Int) { isActive[position] = true }

    /// The indices of the members that get no connections.
    package var inactive: [Int] { remotes.indices.filter { !isActive[$0] } }
}
