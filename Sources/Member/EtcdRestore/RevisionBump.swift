// How far a restore raises the revision by itself. That also holds with a wrong clock, and if Go etcd starts the directory.

package struct RevisionBump: Sendable, Equatable {
    /// `--bump-revision`, if it is given.
    package let amount: UInt64?
    /// The highest revision in the backups that the restore has read.
    package let knownRevision: Int64

    package init(amount: UInt64? = nil, knownRevision: Int64 = 0) { (self.amount, self.knownRevision) = (amount, knownRevision) }

    /// Whether the first leader must not raise the revision either.
    package var keepsRevision: Bool { amount == 0 }

    /// - Parameter revision: that of the restored data.
    package func amount(from revision: Int64) -> UInt64 {
        keepsRevision ? 0 : max(amount ?? 0, UInt64(clamping: max(0, knownRevision) - max(0, revision)))
    }
}
