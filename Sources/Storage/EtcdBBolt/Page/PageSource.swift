// Access to the pages of one state of the file: its meta page, and the mapping that contains the pages.

import EtcdBase
import EtcdFileIO

/// Reads the pages of a state, and keeps their mapping alive. This is a class because every page access goes through it: a
/// struct's fields would be copied each time.
final class PageSource: Sendable {
    let path: String
    let meta: Meta
    let region: MappedRegion
    /// The number of mapped bytes that the file really has. Access to the mapping after them would crash.
    let limit: Int
    /// Whether readers wait for pages that have to come from the disk. If not, they get the error `notInMemory`.
    let waitsForDisk: Bool

    init(path: String, meta: Meta, region: MappedRegion, limit: Int, waitsForDisk: Bool = true) {
        self.path = path
        self.meta = meta
        self.region = region
        self.limit = limit
        self.waitsForDisk = waitsForDisk
    }

    /// A copy of this source whose reads throw `notInMemory` instead of waiting for the disk.
    func withoutWaiting() -> PageSource {
        PageSource(path: path, meta: meta, region: region, limit: limit, waitsForDisk: false)
    }

    /// Call this before reading a part of the mapping. Throws if that part is not in memory and the reader must not
    /// wait for the disk.
    @inline(__always)
    private func willRead(_ range: Range<Int>) throws(BBoltError) {
        if !waitsForDisk, !region.isInMemory(range) { throw .notInMemory }
    }

    /// The bytes of an inline bucket's page.
    fileprivate func inlineBytes(_ range: Range<Int>) throws(BBoltError) -> UnsafeRawBufferPointer {
        try willRead(range)
        return UnsafeRawBufferPointer(rebasing: region.bytes[range])
    }

    var pageSize: Int { Int(meta.pageSize) }

    func corruption(_ page: PageID, _ reason: String) -> BBoltError {
        .corrupt(path: path, page: page, offset: Int(truncatingIfNeeded: page &* UInt64(meta.pageSize)), reason: reason)
    }

    /// The bytes of a page, including its overflow pages.
    @inline(__always)
    func bytes(_ page: PageID) throws(BBoltError) -> UnsafeRawBufferPointer {
        guard page >= 2, page < meta.highWater else { throw corruption(page, "beyond the file's \(meta.highWater) pages") }
        let start = Int(page) * pageSize
        guard start + pageSize <= limit else { throw corruption(page, "beyond the file's end") }
        try willRead(start..<start + pageSize)
        let overflow = Int(region.bytes.number(start + 12, as: UInt32.self))
        let length = (overflow + 1) * pageSize
        guard start + length <= limit, UInt64(overflow) < meta.highWater - page else {
            throw corruption(page, "overflows by \(overflow) pages beyond the file")
        }
        if overflow > 0 { try willRead(start..<start + length) }
        return UnsafeRawBufferPointer(rebasing: region.bytes[start..<start + length])
    }

    @inline(__always)
    func page(_ id: PageID) throws(BBoltError) -> PageView {
        let bytes = try bytes(id)
        guard bytes.number(0, as: UInt64.self) == id else {
            throw corruption(id, "it says it is page \(bytes.number(0, as: UInt64.self))")
        }
        if bytes.count > pageSize, waitsForDisk { requestOverflow(of: id, bytes: bytes.count) }
        do throws(PageProblem) { return try PageView(id: id, bytes: bytes) } catch { throw corruption(id, error.reason) }
    }

    /// Runs `body` with a page. An error of `body` is thrown with the number of the page.
    @inline(__always)
    func reading<R>(_ page: PageView, _ body: (PageView) throws(PageProblem) -> R) throws(BBoltError) -> R {
        do throws(PageProblem) { return try body(page) } catch { throw corruption(page.id, error.reason) }
    }
}

/// The root of a bucket's tree: either a page, or, for a small bucket, an inline page in the value of the parent's element.
struct BucketRoot: Sendable {
    var page: PageID
    var sequence: UInt64
    /// If `page` is 0: the position of the inline page in the mapping, in bytes.
    var inline: Range<Int>?
    /// The page that contains an inline bucket.
    private var containingPage: PageID = 0

    /// - Parameter value: the value of a bucket's element, which must be in `source.region`.
    init(value: UnsafeRawBufferPointer, in source: PageSource, page containingPage: PageID) throws(BBoltError) {
        guard value.count >= PageLayout.bucketHeaderSize else {
            throw source.corruption(containingPage, "a bucket's header is cut short")
        }
        page = value.number(0)
        sequence = value.number(8)
        inline = nil
        self.containingPage = containingPage
        if page == 0 {
            guard value.count >= PageLayout.bucketHeaderSize + PageLayout.headerSize,
                let start = value.baseAddress, let base = source.region.bytes.baseAddress
            else { throw source.corruption(containingPage, "an inline bucket is cut short") }
            let offset = start - base
            inline = offset + PageLayout.bucketHeaderSize..<offset + value.count
        }
    }

    init(page: PageID, sequence: UInt64) {
        self.page = page
        self.sequence = sequence
        inline = nil
    }

    func view(in source: PageSource) throws(BBoltError) -> PageView {
        guard let inline else { return try source.page(page) }
        let image = try source.inlineBytes(inline)
        do throws(PageProblem) {
            let view = try PageView(id: 0, bytes: image)
            guard view.isLeaf else { throw PageProblem("an inline bucket that is no leaf") }
            return view
        } catch {
            throw source.corruption(containingPage, error.reason)
        }
    }
}
