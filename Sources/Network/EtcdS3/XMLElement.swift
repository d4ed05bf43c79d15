// Reads the XML in the responses of S3 and STS, which has only elements and text. Foundation's parser would need libxml2 in the image.

import EtcdBase

struct XMLElement: Sendable, Equatable {
    /// S3 nests four levels.
    private static let depthMax: Int = 16

    /// Without the prefix of a namespace.
    let name: String
    private(set) var text: String = ""
    private(set) var children: [XMLElement] = []

    subscript(name: String) -> XMLElement? { children.first { $0.name == name } }
    func all(_ name: String) -> [XMLElement] { children.filter { $0.name == name } }

    private init(name: String) { self.name = name }

    /// - Returns: nil unless the bytes have a whole element. So a cut response is never taken for a shorter one.
    init?(parsing bytes: Bytes) {
        var rest: ArraySlice<UInt8> = bytes.array[...]
        var open: [XMLElement] = []
        while let start = rest.firstIndex(of: UInt8(ascii: "<")), let end = rest[start...].firstIndex(of: UInt8(ascii: ">")) {
            if !open.isEmpty { open[open.count - 1].text += Self.unescaped(rest[..<start]) }
            let tag: ArraySlice<UInt8> = rest[start + 1..<end]
            rest = rest[(end + 1)...]
            if tag.first == UInt8(ascii: "?") || tag.first == UInt8(ascii: "!") { continue }
            let isEnd: Bool = tag.first == UInt8(ascii: "/")
            let qualified: ArraySlice<UInt8> = tag.dropFirst(isEnd ? 1 : 0).prefix { $0 > 0x20 && $0 != UInt8(ascii: "/") }
            let name: String = String(decoding: qualified.split(separator: UInt8(ascii: ":")).last ?? [], as: UTF8.self)
            if !isEnd {
                guard open.count < Self.depthMax else { return nil }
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
        let parts: [ArraySlice<UInt8>] = bytes.split(separator: UInt8(ascii: "&"), omittingEmptySubsequences: false)
        var text: String = String(decoding: parts[0], as: UTF8.self)
        for part in parts.dropFirst() {
            let entity: ArraySlice<UInt8> = part.prefix { $0 != UInt8(ascii: ";") }
            guard entity.count < part.count, let scalar = scalar(String(decoding: entity, as: UTF8.self)) else {
                text += "&" + String(decoding: part, as: UTF8.self)
                continue
            }
            text.unicodeScalars.append(scalar)
            text += String(decoding: part.dropFirst(entity.count + 1), as: UTF8.self)
        }
        return text
    }

    private static func scalar(_ entity: String) -> Unicode.Scalar? {
        if entity.hasPrefix("#x") { return UInt32(entity.dropFirst(2), radix: 16).flatMap(Unicode.Scalar.init) }
        if entity.hasPrefix("#") { return UInt32(entity.dropFirst()).flatMap(Unicode.Scalar.init) }
        return ["lt": "<", "gt": ">", "amp": "&", "quot": "\"", "apos": "'"][entity]
    }

    static func escaped(_ text: String) -> String {
        text.unicodeScalars.map { "<>&\"'".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0) }.joined()
    }
}
