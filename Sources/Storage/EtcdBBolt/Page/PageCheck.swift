// Checks one page against itself and its place in the tree. A commit that believed a damaged page would free pages that are in use, or
// leave pointers to freed ones.

import EtcdBase

/// The keys that belong below an element of a branch. Nil is no limit.
struct KeyBounds {
    var lowest: Bytes?
    /// The first key that belongs to a later page.
    var end: Bytes?
}

extension PageView {
    func check(_ bounds: KeyBounds, pageSize: Int) throws(PageProblem) {
        let type: UInt16 = bytes.number(8)
        guard type == PageLayout.branchFlag || type == PageLayout.leafFlag else {
            throw PageProblem("page type \(String(type, radix: 16)) where a branch or leaf belongs")
        }
        var size: Int = PageLayout.headerSize
        // SAFETY: The keys lie within `bytes`, and are not used after this call.
        var last: UnsafeRawBufferPointer?
        for index in 0..<count {
            let key: UnsafeRawBufferPointer = try key(index)
            let isInOrder: Bool? = last.map { compareBytes($0, key) < 0 } ?? bounds.lowest?.withUnsafeBytes { compareBytes($0, key) <= 0 }
            if isInOrder == false { throw .misplacedKey }
            size += PageLayout.elementSize + key.count + (isLeaf ? try value(index).count : 0)
            last = key
        }
        if let last, bounds.end?.withUnsafeBytes({ compareBytes(last, $0) < 0 }) == false { throw .misplacedKey }
        // Old releases of bbolt gave one page more to elements that fill their pages exactly.
        guard (0...pageSize).contains(bytes.count - size) else { throw PageProblem("it has \(bytes.count) bytes, its elements \(size)") }
    }
}

extension PageProblem {
    static let misplacedKey: PageProblem = PageProblem("a key is in the wrong place")
}
