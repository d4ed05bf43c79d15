// The limits of what a bucket answers, and of the files that operators bring.

extension Limits {
    // MARK: Buckets, settings and archives

    /// The size of one response from S3 or from a credentials service. A larger response is an error. A page of a bucket listing has about
    /// 400 kB.
    package static let bucketResponseBytes: Int = 16 << 20
    /// The XML elements in one response from S3. More elements are an error. A page of a bucket listing has about 7,000.
    package static let xmlElements: Int = 1_000_000
    /// The nesting depth of the XML in a response from S3. Deeper nesting is an error. S3 uses four levels.
    package static let xmlDepth: Int = 16
    /// The objects in one bucket listing. At the limit, the listing fails. Three busy members reach the limit in half a year without
    /// pruning, and the listing then needs over 1 GB of memory.
    package static let listedObjects: Int = 10_000_000
    /// The pages of one bucket listing. At the limit, the listing fails.
    package static let listedPages: Int = 100_000
    /// Consecutive pages of a bucket listing without a new object, for example with only delete markers. At the limit, the listing fails.
    package static let emptyListedPages: Int = 10_000
    /// The size of an AWS config, credentials or token file, or of the `--config-file` of a restore. A larger file is refused.
    package static let settingsFileBytes: Int = 4 << 20
    /// The files in a zip archive that contains a snapshot. An archive with more files is refused: unpack the snapshot yourself.
    package static let archivedFiles: Int = 1000
    /// How far an unpacked snapshot may exceed the size recorded in its database. A larger snapshot is refused: unpack the snapshot
    /// yourself.
    package static let unpackedSurplusBytes: Int = 1 << 30
    /// The JSON of one key and its value in the input of `etcdctl import`. A larger key and value make the import fail.
    package static let importedLineBytes: Int = 64 << 20
    /// The nesting levels of a value that `--decode` shows. Deeper levels are shown as bytes, or as JSON on one line.
    package static let decodedDepth: Int = 32
}
