// The limits of what a bucket answers, and of the files that operators bring.

extension Limits {
    // MARK: Buckets, settings and archives

    /// One response of a bucket, or of a source of credentials. A page of a listing has about 400 kB.
    package static let bucketResponseBytes: Int = 16 << 20
    /// The elements in its XML. A page has about 7,000.
    package static let xmlElements: Int = 1_000_000
    /// The depth of these elements. S3 nests four.
    package static let xmlDepth: Int = 16
    /// The objects in one listing. Three busy members write so many in half a year without pruning, and their catalog needs over 1 GB.
    package static let listedObjects: Int = 10_000_000
    /// The pages of one listing.
    package static let listedPages: Int = 100_000
    /// The pages in a row that bring nothing new, as where a versioned bucket has only delete markers.
    package static let emptyListedPages: Int = 10_000
    /// One of AWS's files, a token, or the `--config-file` of a restore. That is room for 15,000 profiles.
    package static let settingsFileBytes: Int = 4 << 20
    /// The files in a zip archive. Each one is opened to find the snapshot.
    package static let archivedFiles: Int = 1000
    /// What a compressed snapshot may have beyond the size that its database records. A larger one can be unpacked by hand.
    package static let unpackedSurplusBytes: Int = 1 << 30
    /// One key with its value in the input of `etcdctl import`.
    package static let importedLineBytes: Int = 64 << 20
    /// The levels that `--decode` unfolds. Deeper ones are shown as bytes, or as JSON in one line.
    package static let decodedDepth: Int = 32
}
