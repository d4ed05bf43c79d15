// The numbers of watches.

extension Limits {
    // MARK: Watches

    /// The keys of all watchers. Beyond this, only watches with short keys are accepted.
    package static let watchedKeyBytes = 64 << 20
    /// Keys up to this size count as short, so that a client with long ones does not block ordinary watches.
    package static let shortWatchedKeyBytes = 4 << 10
    /// The watchers that share one scan of the history, as in etcd. As many of one range are notified before it is another's turn.
    package static let watchersPerTurn = 512
    /// A scan of fewer revisions runs on the member's thread, unless they are large or on the disk.
    package static let shortHistoryRevisions = 512
    /// Watchers read from the history if a revision has more changes than this, or if more wait for them.
    package static let watchedChanges = 2000
    /// They also do if the changes that wait for them are larger than this.
    package static let watchedChangeBytes = 4 << 20
    /// If an iteration's changes are in more watched ranges, or each of many in a 32nd as many, all watchers read from the history.
    package static let matchedRanges = 8192
    /// A request for progress examines this many watchers of its stream. With more, it waits until all ranges are notified.
    package static let progressWatchers = 100
    /// The cost of a watcher that is ended, checked or part of a scan, and of a row in that scan.
    package static let watcherVisitCost = 64
}
