// Decides whether writes fit on the volumes of a quorum. No alarm is raised, so the refusal ends by itself.

package import EtcdCondition

package struct VolumeMonitor: Sendable {
    /// Periodic steps. The measurements of other members are at most this old.
    private static let reportAge: Int = 3
    /// A write takes its size in the WAL, and its rows may fill only half of their pages.
    private static let growthFactor: Int = 3

    /// Nil if the file system reports no size.
    package internal(set) var own: VolumeRoom?
    /// What a quorum of the voters has at least; nil if that is unknown.
    private(set) var quorumBytes: Int?
    /// The size of all entries since the start, at the last periodic steps.
    private var appended: [Int] = []

    /// - Parameter rooms: of the voters that may run; nil for those that tell none.
    mutating func update(rooms: [Int?], quorum: Int) {
        let sorted: [Int] = rooms.map { $0 ?? .max }.sorted(by: >)
        quorumBytes = quorum <= sorted.count && sorted[quorum - 1] < .max ? sorted[quorum - 1] : nil
    }

    mutating func periodicStep(appendedBytes: Int) { appended = appended.suffix(Self.reportAge - 1) + [appendedBytes] }

    var isFull: Bool { quorumBytes ?? .max < VolumeRoom.fullBytes }

    /// - Parameter requestBytes: the writes that this member has admitted and not answered, with the next one.
    func fits(_ requestBytes: Int) -> Bool { Self.growthFactor * requestBytes < quorumBytes ?? .max }

    /// Whether writes wait, because the latest ones may have taken the room. Only a measurement refuses them.
    func holdsWrites(appendedBytes: Int, uncommittedBytes: Int) -> Bool {
        guard let quorumBytes, quorumBytes > 0 else { return false }
        return Self.growthFactor * (appendedBytes - (appended.first ?? 0)) + 2 * uncommittedBytes > quorumBytes
    }
}
