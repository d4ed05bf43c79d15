// A part of a file that is mapped into memory. It is unmapped when nothing refers to it any more.

/// Read-only mapped memory.
// SAFETY of @unchecked Sendable: the base address and length never change after init, and nothing writes through them.
// The file's pages do change while they are mapped. Concurrent reading is safe because bbolt never rewrites a page that
// a live transaction can reach, not because of this type.
package final class MappedRegion: @unchecked Sendable {
    package let bytes: UnsafeRawBufferPointer
    private let release: @Sendable (UnsafeRawBufferPointer) -> Void
    private let dropPages: @Sendable (UnsafeRawBufferPointer) -> Void
    private let lock: @Sendable (UnsafeRawBufferPointer) throws(FileError) -> Void
    private let unlock: @Sendable (UnsafeRawBufferPointer) -> Void
    private let prefetch: @Sendable (UnsafeRawBufferPointer) -> Void
    private let findResidentPages: @Sendable (UnsafeRawBufferPointer) -> UInt32
    private let residentPages = ResidentPages()
    /// Kept apart, because the system soon drops the pages that a scan has read once, and `isInMemory` must not count on them.
    private let scannedPages: ResidentPages = ResidentPages()

    /// - Parameters:
    ///   - release: unmaps the memory; called once.
    ///   - dropPages: drops the pages from memory without losing them (they come back from the file when touched).
    ///   - lock: reads the pages into memory and keeps them there.
    ///   - unlock: lets the system drop the pages again.
    ///   - prefetch: begins to read the pages into memory, without waiting for them.
    ///   - findResidentPages: returns a bit for each page of 4096 bytes that is in memory. It gets at most 32 of them. If the
    ///     system cannot tell, all pages count as present.
    package init(
        bytes: UnsafeRawBufferPointer,
        release: @escaping @Sendable (UnsafeRawBufferPointer) -> Void,
        dropPages: @escaping @Sendable (UnsafeRawBufferPointer) -> Void = { _ in },
        lock: @escaping @Sendable (UnsafeRawBufferPointer) throws(FileError) -> Void = { _ in },
        unlock: @escaping @Sendable (UnsafeRawBufferPointer) -> Void = { _ in },
        prefetch: @escaping @Sendable (UnsafeRawBufferPointer) -> Void = { _ in },
        findResidentPages: @escaping @Sendable (UnsafeRawBufferPointer) -> UInt32 = { _ in .max }
    ) {
        self.bytes = bytes
        self.release = release
        self.dropPages = dropPages
        self.lock = lock
        self.unlock = unlock
        self.prefetch = prefetch
        self.findResidentPages = findResidentPages
    }

    /// Drops the pages of `range` from memory after a full scan, so that they do not count as memory of this process.
    package func dropResidentPages(_ range: Range<Int>) {
        dropPages(UnsafeRawBufferPointer(rebasing: bytes[range.clamped(to: 0..<bytes.count)]))
    }

    /// Begins to read the pages of `range` without waiting for them, in requests as large as the disk allows. A scan of
    /// many pages would otherwise wait for the disk at every page.
    /// - Parameter range: within the file.
    package func readAhead(_ range: Range<Int>) {
        prefetch(UnsafeRawBufferPointer(rebasing: bytes[range.clamped(to: 0..<bytes.count)]))
    }

    /// Whether the pages of `range` can be read without waiting for the disk. Answers of the system are remembered until
    /// `forgetResidentPages`, because asking it for every read would take too long.
    /// - Parameter range: within the file, and not empty.
    package func isInMemory(_ range: Range<Int>) -> Bool { contains(range, residentPages) }

    /// The same for a reader that may wait, and only wants to know whether to read ahead.
    package func seemsInMemory(_ range: Range<Int>) -> Bool { contains(range, scannedPages) }

    private func contains(_ range: Range<Int>, _ pages: ResidentPages) -> Bool {
        pages.contains(range) { group in
            let start = group * ResidentPages.groupBytes
            return findResidentPages(UnsafeRawBufferPointer(rebasing: bytes[start..<min(bytes.count, start + ResidentPages.groupBytes)]))
        }
    }

    /// Forgets which pages were in memory. Call this every few seconds, because the system may have dropped some of them.
    package func forgetResidentPages() {
        residentPages.removeAll()
        scannedPages.removeAll()
    }

    /// Reads the first `count` bytes into memory and keeps them there, until the region is unlocked or gone.
    /// - Throws: the system's error, for example if it does not allow locking that much memory.
    package func lockInMemory(_ count: Int) throws(FileError) {
        try lock(UnsafeRawBufferPointer(rebasing: bytes[..<min(count, bytes.count)]))
    }

    /// Undoes `lockInMemory`.
    package func unlockFromMemory() { unlock(bytes) }

    deinit { release(bytes) }
}
