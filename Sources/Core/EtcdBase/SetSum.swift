/// A checksum of a set, which follows a change without reading the other elements. Members of different releases compare these sums, so
/// the calculation must never change.
package struct SetSum: Sendable, Equatable {
    package private(set) var value: UInt64 = 0

    package init() {}

    /// Adds the element that consists of these two numbers.
    package mutating func insert(_ first: UInt64, _ second: UInt64) { value &+= Self.summand(first, second) }
    package mutating func remove(_ first: UInt64, _ second: UInt64) { value &-= Self.summand(first, second) }

    private static func summand(_ first: UInt64, _ second: UInt64) -> UInt64 { mixed(mixed(first) ^ second) }

    /// A step of SplitMix64. Without it, two wrong elements could easily cancel each other.
    private static func mixed(_ number: UInt64) -> UInt64 {
        var bits: UInt64 = number &+ 0x9e37_79b9_7f4a_7c15
        bits = (bits ^ (bits >> 30)) &* 0xbf58_476d_1ce4_e5b9
        bits = (bits ^ (bits >> 27)) &* 0x94d0_49bb_1331_11eb
        return bits ^ (bits >> 31)
    }
}
