// The numbers of watches.

extension Limits {
    // MARK: Watches

    /// The total size of the keys that all watchers watch. Above the limit, new watches with keys longer than `shortWatchedKeyBytes` are
    /// refused.
    package static let watchedKeyBytes = 64 << 20
    /// Watches with keys up to this size are exempt from `watchedKeyBytes`, so that a client with long keys cannot block ordinary watches.
    package static let shortWatchedKeyBytes = 4 << 10
    /// Internal: The watchers that share one scan of the history, as in etcd. As many of one range are notified before it is another's
    /// turn.
    package static let watchersPerTurn = 512
    /// Internal: A scan of fewer revisions runs on the member's thread, unless they are large or on the disk.
    package static let shortHistoryRevisions = 512
    /// Internal: Watchers read from the history if a revision has more changes than this, or if more wait for them.
    package static let watchedChanges = 2000
    /// Internal: They also do if the changes that wait for them, or the previous values of an iteration, are larger than this.
    package static let watchedChangeBytes = 4 << 20
    /// Internal: If an iteration's changes are in more watched ranges, or each of many in a 32nd as many, all watchers read from the
    /// history.
    package static let matchedRanges = 8192
    /// Internal: The responses without events, of about 100 bytes each, that may wait on a stream while it gets a large revision.
    package static let heldWatchResponses: Int = 50_000
    /// Internal: A request for progress examines this many watchers of its stream. With more, it waits until all ranges are notified.
    package static let progressWatchers = 100
    /// Internal: The cost of a watcher that is ended, checked or part of a scan, and of a row in that scan.
    package static let watcherVisitCost = 64
}
