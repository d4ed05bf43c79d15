// Corrects the free space of a file system that reports it late. btrfs does so only every half minute, however often files are synced.

package struct LateFreeSpace: Sendable {
    /// The last figure, and the size of the member's files when it first appeared.
    private var last: (freeBytes: Int, ownBytes: Int)?

    package init() {}

    /// The reported bytes, without those by which the member's files have grown since that figure last changed.
    /// - Parameter ownBytes: must be measured after `reported`. Growth in between would otherwise count twice.
    package mutating func freeBytes(reported: Int, ownBytes: Int) -> Int {
        guard let last, last.freeBytes == reported else {
            last = (reported, ownBytes)
            return reported
        }
        return max(0, reported - max(0, ownBytes - last.ownBytes))
    }
}
