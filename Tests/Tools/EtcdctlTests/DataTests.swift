// Selections, the input of import, decoded values, and the lines of diff.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages
import EtcdWireFormat
import Testing

@testable import Etcdctl

@Suite("Looking at data")
struct DataTests {
    @Test("a star stands for any bytes, and a pattern for a whole key")
    func patterns() {
        let keys: [Bytes] = ["a", "aa", "aba", "a/b/a", "abab", "ab?"]
        let expected: [String: [Bytes]] = [
            "a": ["a"], "a*a": ["aa", "aba", "a/b/a"], "*ab*ab": ["abab"], "**": keys, "ab?": ["ab?"], "*b*b*": ["abab"], "b*": [],
        ]
        for (text, matching) in expected { #expect(keys.filter(KeyPattern(text).matches) == matching) }
    }

    @Test("a namespace is found by its place in a key")
    func namespaces() {
        let expected: [String: Bytes?] = [
            "pods/a/b": "a", "namespaces/a": "a", "services/specs/a/b": "a", "example.com/carts/a/b": "a", "example.com/carts/a": nil,
            "minions/a": nil, "": nil,
        ]
        for (key, name) in expected { #expect(KubernetesKeys(prefixes: ["k.io/", "/"]).namespace(of: Bytes("/k.io/" + key)) == name) }
    }

    @Test("the prefix that would select an object is found")
    func otherPrefixes() {
        let expected: [Bytes: Bytes?] = [
            "/o.io/routes/a/b": "/o.io/", "/o.io/example.com/carts/a/b": "/o.io/", "/x/y/services/specs/a/b": "/x/y/",
            "/x/namespaces/a": "/x/", "/pods/a/b": "/", "/o.io/routes/b/a": nil, "x/pods/a/b": nil, "/a/b": nil,
        ]
        for (key, root) in expected { #expect(KubernetesKeys.possibleRoot(of: key, in: ["a"]) == root) }
    }

    /// Version 1, which every later release has to read.
    private static let export = """
        {"etcd_export":1,"revision":9}
        {"key":"/a","value":"{\\"}😀\\n","lease":"ffffffffffffffff","create_revision":3}
        {"key_base64":"/w==","value_base64":"AA==","create_revision":2}
        {"count":2}

        """

    private func read(_ bytes: [UInt8], step: Int = 1 << 16) throws -> [KeyValue] {
        var (reader, pairs) = (ExportReader(), [KeyValue]())
        for start in stride(from: 0, to: bytes.count, by: step) {
            try reader.read(Array(bytes[start...].prefix(step))) { pair, _ in pairs.append(pair) }
        }
        try reader.finish()
        return pairs
    }

    @Test("an export reads the same however it was saved", arguments: [1, 7, 1000])
    func savedForms(step: Int) throws {
        let expected = [
            KeyValue(key: "/a", createRevision: 3, value: "{\"}😀\n", lease: -1), KeyValue(key: [0xFF], createRevision: 2, value: [0]),
        ]
        let array = "[\n  " + Self.export.split(separator: "\n").joined(separator: ",\n  ").replacing(",\"", with: ",\n    \"") + "\n]"
        let windows = "\u{FEFF}" + Self.export.replacing("\n", with: " \r\n\r\n")
        let wide = [[0, 8], [8, 0]].map { shifts in windows.utf16.flatMap { unit in shifts.map { UInt8(truncatingIfNeeded: unit >> $0) } } }
        for bytes in [Self.export, array, windows].map({ Array($0.utf8) }) + wide { #expect(try read(bytes, step: step) == expected) }
    }

    @Test("an export is refused wherever it is cut")
    func cuts() {
        let bytes = Array(Self.export.utf8.dropLast())
        for count in 1...bytes.count {
            #expect(throws: CommandExit.self) { try read(bytes.dropLast(count)) }
            #expect(throws: CommandExit.self) { try read(Array(bytes.dropFirst(count))) }
        }
    }

    @Test(
        "a bad line is named",
        arguments: [
            (#"{"key":"b"}"#, "\"value\""), (#"{"key":"b","value":1}"#, "in quotes"), (#"{"key":"","value":""}"#, "empty"),
            (#"{"key":"b","valeu":""}"#, "valeu"), (#"{"key":"b","value":"""#, "brace"), (#"{"key":"b}"#, "quote"), ("b=1", "expected"),
            (#"{"key":"b","key":"c"}"#, "twice"), (#"{"key":"b","value_base64":"?"}"#, "base64"), (#"{"etcd_export":2}"#, "version"),
            (#"{"key":"b","value":"\ud800"}"#, "surrogate"), (#"{"key":"b","value":"","lease":7}"#, "hexadecimal"),
            (#"{"key":"Yg==","mod_revision":2}"#, "etcdctl get"), (#"{"key":"b","value":"~"}"#, "UTF-8"),
            (#"{"etcd_export":1}{"count":1}"#, "has 0 keys"),
        ])
    func badLines(line: String, cause: String) {
        let good = #"{"key":"a","value":""}"#
        let bytes = "\(good)\n\n\(line)\n\(good)\n".utf8.map { $0 == UInt8(ascii: "~") ? 0xE9 : $0 }
        let message = #expect(throws: CommandExit.self) { try read(bytes) }?.message ?? ""
        #expect(message.hasPrefix("line 3: ") && message.contains(cause))
    }

    private func message(_ fields: KeyValuePairs<Int, Bytes>) -> Bytes {
        var writer = WireWriter()
        for (number, bytes) in fields { writer.field(number, bytes) }
        return writer.bytes
    }

    private func object(_ kind: Bytes, _ body: Bytes) -> Bytes {
        Bytes("k8s\0".utf8 + message([1: message([1: "v1", 2: kind]), 2: body]).array)
    }

    @Test("metadata and the data of a ConfigMap have names, and other fields numbers")
    func decoding() {
        let metadata = message([1: "web", 8: [8, 60], 11: message([1: "app", 2: "shop"]), 13: message([1: "Cart", 3: "a"])])
        let body = message([1: metadata, 2: message([1: "file", 2: "a\nb\n"]), 9: message([1: "hi", 1: [0xFF], 2: [8, 3]])])
        let expected = """
            apiVersion: v1
            kind: ConfigMap
            metadata:
              name: web
              creationTimestamp: 1970-01-01T00:01:00Z
              labels:
                app: shop
              ownerReferences:
                - kind: Cart
                  name: a
            data:
              file: |
                a
                b
            9:
              1:
                - hi
                - base64: /w==
              2:
                1: 3
            """
        #expect(DecodedValue(object("ConfigMap", body)).lines.joined(separator: "\n") == expected)
        #expect(DecodedValue(#"{"metadata":{"managedFields":[]}}"#).withoutManagedFields.tree.line == #"{"metadata":{}}"#)
        #expect(DecodedValue("k8s:enc:kms:v2:vault:a:b").lines == ["encrypted: kms:v2:vault", "bytes: 24"])
        #expect(DecodedValue(#"{"a":[1,{}]}"#).lines == ["{", "  \"a\": [", "    1,", "    {}", "  ]", "}"])
    }

    @Test("a script stays text, and a message of texts stays a message")
    func scripts() {
        func decoded(_ bytes: Bytes) -> JSONValue? { DecodedValue(object("Pod", message([2: bytes]))).tree["2"] }
        for script in ["echo a\necho b\n", "x\n", "exit\n", "if a\nthen\nb\n", "\n" + String(repeating: " ", count: 35)] {
            #expect(decoded(Bytes(script)) == .string(script))
        }
        #expect(decoded(message([1: "ten-digits"]))?.line == #"{"1":"ten-digits"}"#)
        #expect(decoded(message([4: "nine-long", 5: "ten-digits"]))?.line == #"{"4":"nine-long","5":"ten-digits"}"#)
    }

    @Test("deep levels stay folded")
    func depth() {
        let deep = (0..<2000).reduce(Bytes("x")) { inner, _ in message([2: inner]) }
        #expect(DecodedValue(object("Pod", deep)).lines.count == 35)
    }

    @Test("only changed lines and their neighbours are shown, also in a long value")
    func changedLines() {
        #expect(LineChanges.between(["a", "b", "c", "a"], ["b", "c", "a", "b"]) == ["- a", "  b", "  c", "  a", "+ b"])
        #expect(LineChanges.between(["\u{E9}"], ["e\u{301}"]).count == 2)
        let long = (0..<3000).map { "\($0)" }
        #expect(LineChanges.between(["x"] + long, long + ["y"]) == ["- x", "  0", "  1", "…", "  2998", "  2999", "+ y"])
        var panels = (0..<6000).map { "\($0 % 7)" }
        let before = panels
        (panels[10], panels[5990]) = ("0", "0")
        #expect(LineChanges.between(before, panels).filter { "-+".contains($0.prefix(1)) } == ["- 3", "+ 0", "- 5", "+ 0"])
    }

    @Test("the changes are the fewest possible")
    func fewestChanges() {
        let values: [[String]] = (1..<64).map { String($0, radix: 2).dropFirst().map(String.init) }
        for old in values {
            for new in values {
                let lines = LineChanges.between(old, new)
                #expect(lines.count { "-+".contains($0.prefix(1)) } == new.difference(from: old).count, "\(old) \(new)")
            }
        }
    }

    @Test("the search goes on after more changes than it can hold")
    func manyChanges() {
        let old = (0..<100).map { "\($0 % 7)" }
        let new = old.indices.map { $0 % 10 == 5 ? "\(($0 + 3) % 7)" : old[$0] }
        #expect(LineChanges.between(old, new, changesMax: 4) == LineChanges.between(old, new))
    }
}
