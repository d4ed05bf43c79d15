// Reads the XML in the responses of S3 and STS, which has only elements and text. Foundation's parser would need libxml2 in the image.

import EtcdAdmission
package import EtcdBase

package struct XMLElement: Sendable, Equatable {
    /// As in `#x0010FFFF;`.
    private static let entityBytesMax: Int = 11
    private static let entities: [String: Unicode.Scalar] = ["lt": "<", "gt": ">", "amp": "&", "quot": "\"", "apos": "'"]

    /// Without the prefix of a namespace.
    let name: String
    private(set) var text: String = ""
    private(set) var children: [XMLElement] = []

    subscript(name: String) -> XMLElement? { children.first { $0.name == name } }
    func all(_ name: String) -> [XMLElement] { children.filter { $0.name == name } }

    private init(name: String) { self.name = name }

    /// - Returns: nil unless the bytes have a whole element. So a cut response is never taken for a shorter one.
    package init?(parsing bytes: Bytes) {
        var rest: ArraySlice<UInt8> = bytes.array[...]
        var open: [XMLElement] = []
        var count = 0
        while let start = rest.firstIndex(of: UInt8(ascii: "<")), let end = rest[start...].firstIndex(of: UInt8(ascii: ">")) {
            if !open.isEmpty { open[open.count - 1].text += Self.unescaped(rest[..<start]) }
            let tag: ArraySlice<UInt8> = rest[start + 1..<end]
            rest = rest[(end + 1)...]
            if tag.first == UInt8(ascii: "?") || tag.first == UInt8(ascii: "!") { continue }
            let isEnd: Bool = tag.first == UInt8(ascii: "/")
            let qualified: ArraySlice<UInt8> = tag.dropFirst(isEnd ? 1 : 0).prefix { $0 > 0x20 && $0 != UInt8(ascii: "/") }
            let local = qualified.lastIndex(of: UInt8(ascii: ":")).map { qualified[($0 + 1)...] } ?? qualified
            let name: String = String(decoding: local, as: UTF8.self)
            if !isEnd {
                count += 1
                guard open.count < Limits.xmlDepth, count <= Limits.xmlElements else { return nil }
                open.append(XMLElement(name: name))
                guard tag.last == UInt8(ascii: "/") else { continue }
            }
            guard let element = open.popLast(), element.name == name else { return nil }
            if open.isEmpty {
                self = element
                return
            }
            open[open.count - 1].children.append(element)
        }
        return nil
    }

    private static func unescaped(_ bytes: ArraySlice<UInt8>) -> String {
        var text: [UInt8] = []
        var rest = bytes
        while let sign = rest.firstIndex(of: UInt8(ascii: "&")) {
            text += rest[...sign]
            rest = rest[(sign + 1)...]
            guard let end = rest.prefix(entityBytesMax).firstIndex(of: UInt8(ascii: ";")),
                let scalar = scalar(String(decoding: rest[..<end], as: UTF8.self))
            else { continue }
            text.removeLast()
            text += scalar.utf8
            rest = rest[(end + 1)...]
        }
        return String(decoding: text.isEmpty ? rest : text + rest, as: UTF8.self)
    }

    private static func scalar(_ entity: String) -> Unicode.Scalar? {
        if entity.hasPrefix("#x") { return UInt32(entity.dropFirst(2), radix: 16).flatMap(Unicode.Scalar.init) }
        if entity.hasPrefix("#") { return UInt32(entity.dropFirst()).flatMap(Unicode.Scalar.init) }
        return entities[entity]
    }

    static func escaped(_ text: String) -> String {
        text.unicodeScalars.map { "<>&\"'".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0) }.joined()
    }
}
