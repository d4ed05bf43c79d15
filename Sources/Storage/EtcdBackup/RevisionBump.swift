// The fixed numbers by which `--auto-restore` raises the revision, and a command that cannot use the clock: see `RevisionRaise`.

package enum RevisionBump {
    /// This must be more than the old cluster has written since the restored moment.
    package static let usual: UInt64 = 1_000_000_000

    /// The number by which to raise `revision`, so that it ends at least half of `usual` above `known`. It is a multiple of `usual`, so
    /// that all members get the same one even if the backup grows meanwhile.
    package static func amount(from revision: Int64, above known: Int64) -> UInt64 {
        ((distance(from: revision, to: known) + usual / 2) / usual + 1) * usual
    }

    package static func distance(from revision: Int64, to known: Int64) -> UInt64 {
        UInt64(clamping: max(0, known) - max(0, revision))
    }
}
