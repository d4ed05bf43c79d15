// The older revisions of one key. Views of the store share them with the index, so the first change after a view has to copy what it
// changes. A long list therefore consists of chunks: one array with the revisions of a busy key would take milliseconds to copy.

/// A list that grows at its end and shrinks at its beginning. It has the size of one reference, because each key of the index has one.
struct RevisionList: Sendable, Equatable, RandomAccessCollection {
    static let chunkCount = 1024
    static let chunkBytes: Int = chunkCount * MemoryLayout<RevisionMark>.stride

    private enum Storage {
        /// At most `chunkCount` marks.
        case short([RevisionMark])
        /// At least two chunks. None is empty, and all but the first and the last one are full.
        case long([[RevisionMark]])
    }

    private var storage: Storage

    init() { storage = .short([]) }

    init(_ marks: [RevisionMark]) {
        guard marks.count > Self.chunkCount else {
            storage = .short(marks)
            return
        }
        storage = .long(stride(from: 0, to: marks.count, by: Self.chunkCount).map { Array(marks[$0...].prefix(Self.chunkCount)) })
    }

    var memoryBytes: Int {
        switch storage {
        case .short(let marks): marks.memoryBytes
        case .long(let chunks): chunks[0].memoryBytes + (chunks.count - 2) * Self.chunkBytes + chunks[chunks.count - 1].memoryBytes
        }
    }

    var startIndex: Int { 0 }

    var endIndex: Int {
        switch storage {
        case .short(let marks): marks.count
        case .long(let chunks): chunks[0].count + (chunks.count - 2) * Self.chunkCount + chunks[chunks.count - 1].count
        }
    }

    subscript(index: Int) -> RevisionMark {
        switch storage {
        case .short(let marks): return marks[index]
        case .long(let chunks):
            let rest = index - chunks[0].count
            return rest < 0 ? chunks[0][index] : chunks[1 + rest / Self.chunkCount][rest % Self.chunkCount]
        }
    }

    mutating func append(_ mark: RevisionMark) {
        switch takeStorage() {
        case .short(var marks):
            if marks.count == Self.chunkCount { return storage = .long([marks, [mark]]) }
            marks.appendSparingly(mark)
            storage = .short(marks)
        case .long(var chunks):
            if chunks[chunks.count - 1].count == Self.chunkCount { chunks.append([]) }
            chunks[chunks.count - 1].appendSparingly(mark)
            storage = .long(chunks)
        }
    }

    /// Removes the first `count` marks, at most all, and frees their memory.
    mutating func removeFirst(_ count: Int) {
        switch takeStorage() {
        case .short(let marks): storage = .short(Array(marks[count...]))
        case .long(var chunks):
            var (left, removed) = (count, 0)
            while removed < chunks.count - 1, left >= chunks[removed].count {
                left -= chunks[removed].count
                removed += 1
            }
            chunks.removeFirst(removed)
            chunks[0] = Array(chunks[0][left...])
            storage = chunks.count == 1 ? .short(chunks[0]) : .long(chunks)
        }
    }

    /// Moves the arrays out, so that they have a single owner and are changed in place.
    private mutating func takeStorage() -> Storage {
        var taken = Storage.short([])
        swap(&taken, &storage)
        return taken
    }

    static func == (left: Self, right: Self) -> Bool { left.elementsEqual(right) }
}

extension [RevisionMark] {
    /// An array has a header, and so has its allocation.
    fileprivate var memoryBytes: Int { isEmpty ? 0 : 48 + capacity * MemoryLayout<RevisionMark>.stride }

    /// Grows by an eighth. Keys that are written in turn fill their arrays at the same moment, and doubling would double the index.
    fileprivate mutating func appendSparingly(_ mark: RevisionMark) {
        if count == capacity { reserveCapacity(Swift.min(count + 1 + count / 8, RevisionList.chunkCount)) }
        append(mark)
    }
}
