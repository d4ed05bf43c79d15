// Reads what is left of a bucket in a damaged file. It trusts no page, takes linear time, and uses no mapping, because a bad
// sector would end the process there.

package import EtcdBase
package import EtcdFileIO

package struct PageSalvage {
    package struct Element {
        package let key: Bytes
        package let value: Bytes
        /// The position of the value in the file.
        package let offset: UInt64
        fileprivate let isBucket: Bool
    }

    /// The keys that a part of a tree may have.
    package struct Span: Equatable {
        /// Nil for no bound.
        package var first: Bytes?
        package var end: Bytes?

        package init(first: Bytes? = nil, end: Bytes? = nil) { (self.first, self.end) = (first, end) }

        package func contains(_ key: Bytes) -> Bool { (first.map { $0 <= key } ?? true) && (end.map { key < $0 } ?? true) }
    }

    private struct Page {
        let size: Int
        var isLeaf: Bool = false
        /// As the header says.
        var count: Int = 0
        /// Up to the first that is cut off. Elements must not overlap, or they could be far more than the page.
        var elements: [Element] = []
        /// Of a branch: one for each element.
        var children: [PageID] = []

        init?(_ bytes: Bytes, offset: UInt64) {
            size = bytes.count
            // The view and its pointers end with the closure, and only positions in `bytes` are kept.
            let isPage: Bool = bytes.withUnsafeBytes { buffer in
                guard buffer.count >= PageLayout.headerSize, let view = try? PageView(id: 0, bytes: buffer) else { return false }
                read(view, of: bytes, offset: offset)
                return true
            }
            if !isPage { return nil }
        }

        private mutating func read(_ view: PageView, of bytes: Bytes, offset: UInt64) {
            isLeaf = view.isLeaf
            count = view.count
            var end: Int = PageLayout.headerSize + count * PageLayout.elementSize
            for index in 0..<count {
                guard let key = try? view.range(of: view.key(index)), key.lowerBound >= end, !key.isEmpty,
                    let value = isLeaf ? try? view.range(of: view.value(index)) : key.upperBound..<key.upperBound
                else { return }
                let isBucket: Bool = isLeaf && view.flags(index) & PageLayout.bucketElementFlag != 0
                elements.append(
                    Element(key: bytes[key], value: bytes[value], offset: offset + UInt64(value.lowerBound), isBucket: isBucket))
                if !isLeaf { children.append(view.child(index)) }
                end = value.upperBound
            }
        }
    }

    /// For a file without a valid meta page: those of Linux and macOS.
    private static let usualPageSizes: [Int] = [4096, 16384, 65536, 8192]
    private static let probedPages: PageID = 256

    /// If not, the trees may lack the last commit.
    package let hasBothMetaPages: Bool
    private let file: any File
    private let pageSize: Int
    /// With a last page that is cut off.
    private let pageCount: PageID
    /// The pages that a tree names, also the damaged ones.
    private var reached: Set<PageID> = []
    private var misplaced: Set<PageID> = []
    private var buckets: [Bytes: Element] = [:]

    package init(_ file: any File) throws(FileError) {
        let size = try file.size()
        let meta = try? MetaPages.current(file, file.path, size)
        func fits(_ size: Int) -> Bool { (2..<Self.probedPages).contains { Self.header($0, size, file) != nil } }
        self.file = file
        pageSize = meta.map { Int($0.pageSize) } ?? Self.usualPageSizes.first(where: fits) ?? Self.usualPageSizes[0]
        pageCount = (size + UInt64(pageSize) - 1) / UInt64(pageSize)
        hasBothMetaPages = [0, UInt64(pageSize)].allSatisfy { (try? MetaPages.read(file, at: $0).get()) != nil }
        guard let meta else { return }
        var (found, gaps): ([Bytes: Element], [Span]) = ([:], [])
        walk(meta.root, Span(), depth: 0, &gaps) { if $0.isBucket { found[$0.key] = $0 } }
        buckets = found
    }

    /// Passes on the elements that the bucket's tree reaches, in their order.
    /// - Returns: where elements may be missing, in ascending order.
    package mutating func walk(bucket name: Bytes, _ body: (Element) -> Void) -> [Span] {
        guard let bucket = buckets[name], bucket.value.count >= PageLayout.bucketHeaderSize else { return [Span()] }
        var gaps: [Span] = []
        let root: PageID = bucket.value.withUnsafeBytes { $0.number(0) }
        let inline = Page(bucket.value.dropFirst(PageLayout.bucketHeaderSize), offset: bucket.offset + UInt64(PageLayout.bucketHeaderSize))
        if root != 0 {
            walk(root, Span(), depth: 0, &gaps, body)
        } else if let inline, inline.isLeaf {
            Self.read(leaf: inline, Span(), &gaps, body)
        } else {
            gaps.append(Span())
        }
        return gaps
    }

    /// Passes on the elements of the leaves that no walk has reached. They belong to any bucket, and may be in use or free.
    package func forEachUnreached(_ body: (Element) -> Void) {
        for id in 0..<pageCount where !reached.contains(id) {
            guard let page = page(id), page.isLeaf else { continue }
            for element in page.elements where !element.isBucket { body(element) }
        }
    }

    private mutating func walk(_ id: PageID, _ span: Span, depth: Int, _ gaps: inout [Span], _ body: (Element) -> Void) {
        guard id < pageCount, depth < PageLayout.depthMax, !reached.contains(id), !misplaced.contains(id) else { return gaps.append(span) }
        guard let page = page(id) else {
            reached.insert(id)
            return gaps.append(span)
        }
        let keys = page.elements.map(\.key)
        guard keys.allSatisfy(span.contains), zip(keys, keys.dropFirst()).allSatisfy(<) else {
            // A damaged parent may name a sound page of another place. Its elements are found among the unreached ones.
            misplaced.insert(id)
            return gaps.append(span)
        }
        reached.formUnion(id..<id + PageID((page.size + pageSize - 1) / pageSize))
        if page.isLeaf { return Self.read(leaf: page, span, &gaps, body) }
        guard keys.count == page.count, !keys.isEmpty else { return gaps.append(span) }
        for (index, key) in keys.enumerated() {
            let part = Span(first: index == 0 ? span.first : key, end: index + 1 < keys.count ? keys[index + 1] : span.end)
            walk(page.children[index], part, depth: depth + 1, &gaps, body)
        }
    }

    private static func read(leaf: Page, _ span: Span, _ gaps: inout [Span], _ body: (Element) -> Void) {
        let elements = leaf.elements
        elements.forEach(body)
        if elements.count < leaf.count { gaps.append(Span(first: elements.last?.key ?? span.first, end: span.end)) }
    }

    /// The page with as many of its overflow pages as can be read, and belong to no other page. Nil if it has no valid header.
    private func page(_ id: PageID) -> Page? {
        guard let overflow = Self.header(id, pageSize, file) else { return nil }
        var bytes: [UInt8] = []
        for next in id...min(id + overflow, pageCount - 1) {
            if next > id, reached.contains(next) || Self.header(next, pageSize, file) != nil { break }
            guard let part = try? file.read(count: pageSize, at: next * UInt64(pageSize)) else { break }
            bytes += part
        }
        return Page(Bytes(bytes), offset: id * UInt64(pageSize))
    }

    /// - Returns: the number of overflow pages; nil if no leaf or branch begins here.
    private static func header(_ id: PageID, _ pageSize: Int, _ file: any File) -> PageID? {
        let bytes = (try? file.read(count: PageLayout.headerSize, at: id * UInt64(pageSize))) ?? []
        return bytes.withUnsafeBytes { header in
            guard header.count == PageLayout.headerSize, header.number(0) == id else { return nil }
            let flags: UInt16 = header.number(8)
            return flags == PageLayout.leafFlag || flags == PageLayout.branchFlag ? PageID(header.number(12, as: UInt32.self)) : nil
        }
    }
}
