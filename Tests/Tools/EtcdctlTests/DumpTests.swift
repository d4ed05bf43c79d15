// The dumps of etcdctl, the JSON gateway and Consul, and hand-made files in base64, as the input of import.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages
import Testing

@testable import Etcdctl

@Suite("Dumps")
struct DumpTests {
    /// As Go's etcdctl 3.7 prints it.
    private static let etcdctl: String =
        #"{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":9,"raft_term":2},"kvs":["#
        + #"{"key":"L2U=","create_revision":3,"mod_revision":3,"version":1},"#
        + #"{"key":"L/CfmIA=","create_revision":2,"mod_revision":4,"version":2,"value":"/wA=","lease":7587900025308887813}],"count":2}"#
    /// As Go's gateway sends it, after `jq --sort-keys`.
    private static let gateway: String = """
        {
          "count": "2",
          "header": {"cluster_id": "14841639068965178418", "revision": "9"},
          "kvs" : [
            {"create_revision": "3", "key": "L2U=", "mod_revision": "3", "version": "1"},
            {"create_revision": "2", "key": "L/CfmIA=", "lease": "7587900025308887813", "mod_revision": "4", "value": "/wA="}
          ]
        }
        """
    private static let consul: String = """
        [
        \t{
        \t\t"key": "/e",
        \t\t"flags": 0,
        \t\t"value": ""
        \t},
        \t{
        \t\t"key": "/😀",
        \t\t"flags": 0,
        \t\t"value": "/wA="
        \t}
        ]
        """

    private func read(_ bytes: [UInt8], step: Int = 1 << 16, base64: ExportReader.EncodedFields? = nil) throws
        -> (pairs: [KeyValue], reader: ExportReader)
    {
        var (reader, pairs) = (ExportReader(base64: base64), [KeyValue]())
        for start in stride(from: 0, to: bytes.count, by: step) {
            try reader.read(Array(bytes[start...].prefix(step))) { pair, _ in pairs.append(pair) }
        }
        try reader.finish()
        return (pairs, reader)
    }

    private func read(_ text: String, base64: ExportReader.EncodedFields? = nil) throws -> (pairs: [KeyValue], reader: ExportReader) {
        try read(Array(text.utf8), base64: base64)
    }

    private func refusal(_ text: String, base64: ExportReader.EncodedFields? = nil) -> String {
        #expect(throws: CommandExit.self) { _ = try read(text, base64: base64) }?.message ?? ""
    }

    private func utf16Forms(_ text: String) -> [[UInt8]] {
        let orders: [[UInt16]] = [[0, 8], [8, 0]]
        return orders.map { shifts in text.utf16.flatMap { unit in shifts.map { UInt8(truncatingIfNeeded: unit >> $0) } } }
    }

    /// Clean, and with a byte order mark and CRLF in UTF-8 and both orders of UTF-16.
    private func savedForms(_ text: String) -> [[UInt8]] {
        let windows = "\u{FEFF}" + text.replacing("\n", with: "\r\n")
        return [Array(text.utf8), Array(windows.utf8)] + utf16Forms(windows)
    }

    @Test("UTF-16 without a byte order mark is refused for its encoding")
    func unmarked() {
        for bytes in [Self.etcdctl, Self.consul].flatMap(utf16Forms) {
            let message = #expect(throws: CommandExit.self) { _ = try read(bytes) }?.message ?? ""
            #expect(message.contains("not text in UTF-8"))
        }
    }

    @Test("a dump reads the same however it was saved", arguments: [1, 7, 1000])
    func saved(step: Int) throws {
        let stored: [KeyValue] = [
            KeyValue(key: "/e", createRevision: 3, value: ""),
            KeyValue(key: "/😀", createRevision: 2, value: [0xFF, 0], lease: 7_587_900_025_308_887_813),
        ]
        let ofConsul: [KeyValue] = stored.map { KeyValue(key: $0.key, createRevision: .max, value: $0.value) }
        let dumps: [(String, [KeyValue], Int64)] = [(Self.etcdctl, stored, 9), (Self.gateway, stored, 9), (Self.consul, ofConsul, 0)]
        for (dump, expected, revision) in dumps {
            for bytes in savedForms(dump + "\n") {
                let (pairs, reader) = try read(bytes, step: step)
                #expect(pairs == expected && reader.revision == revision && reader.warnings == [])
            }
        }
    }

    @Test("a dump is refused wherever it is cut off", arguments: [etcdctl, gateway, consul])
    func cuts(dump: String) {
        for bytes in savedForms(dump) {
            for count in 0..<bytes.count {
                let message = #expect(throws: CommandExit.self) { _ = try read(Array(bytes.prefix(count))) }?.message ?? ""
                #expect(message.hasSuffix("the input is cut off") || count < 4 && message == "the input is empty")
            }
        }
    }

    @Test("the keys of a dump are passed on before it ends")
    func stream() throws {
        var (reader, count) = (ExportReader(), 0)
        try reader.read(Array(Self.etcdctl.utf8.prefix { $0 != UInt8(ascii: "]") })) { _, _ in count += 1 }
        #expect(count == 2)
    }

    @Test(
        "a dump that is incomplete or malformed is refused with the cause",
        arguments: [
            (#""count":2"#, #""more":true,"count":3"#, "incomplete"), ("/wA=", "/w!", "key 2 of the dump: value is not base64"),
            ("7587900025308887813", "7.5e+18", "lease"), (#""version":1"#, #""decoded":"""#, "decoded"), ("L2U=", "", "empty"),
            (etcdctl, #"{"header":{},"count":"3"}"#, "lists none"), (etcdctl, #"{"kvs":"a"}"#, "not a list"),
            (etcdctl, #"{"code":3, "message":"key is not provided"}"#, "key is not provided"),
            (etcdctl, #"[{"key":"a","flags":0,"value":"a b"}]"#, "not base64"), (etcdctl, "Warn: a\n", "expected an object"),
        ])
    func refusals(old: String, new: String, cause: String) { #expect(refusal(Self.etcdctl.replacing(old, with: new)).contains(cause)) }

    @Test("what a dump lacks, or what etcd cannot store, is named")
    func warnings() throws {
        let keysOnly = Self.etcdctl.replacing(#","value":"/wA=""#, with: "")
        #expect(try read(keysOnly + Self.gateway).reader.lacksValues && !read(Self.gateway).reader.lacksValues)
        let cases: [(String, String)] = [
            (Self.etcdctl.replacing(#""count":2"#, with: #""count":5"#), "counts 5 keys, but lists 2"),
            (Self.consul.replacing(": 0", with: ": 18446744073709551615"), #"2 of Consul's keys have flags that are not 0, such as "/e""#),
            (Self.consul.replacing(": 0", with: #": 0, "namespace": "team""#), "namespaces"),
            ("Warning: no hash\r\n" + Self.etcdctl, "skipped: Warning: no hash"),
        ]
        for (text, cause) in cases {
            let (pairs, reader) = try read(text)
            #expect(pairs.count == 2 && reader.warnings.map { $0.contains(cause) } == [true], "\(reader.warnings)")
        }
    }

    @Test("a hand-made file is decoded only on request")
    func handMade() throws {
        func texts(_ text: String, _ base64: ExportReader.EncodedFields?) throws -> [Bytes] {
            try read(text, base64: base64).pairs.flatMap { [$0.key, $0.value] }
        }
        let encoded = #"{"key":"L2E=","value":"MQ=="} {"key":"L2I=","value":""}"#
        #expect(try texts(encoded, nil) == ["L2E=", "MQ==", "L2I=", ""])
        #expect(try texts(encoded, .values) == ["L2E=", "1", "L2I=", ""])
        #expect(try texts(encoded, .all) == ["/a", "1", "/b", ""])
        #expect(try texts(#"{"key":"L2E=","value":null} {"key":"L2I=","mod_revision":2}"#, .all) == ["/a", "", "/b", ""])
        #expect(try read(#"{"key":"L2E=","value":null}"#, base64: .all).reader.lacksValues)
        #expect(try !read(#"{"key":"L2E=","value":null}"# + encoded, base64: .all).reader.lacksValues)
        #expect(try texts(Self.consul, .all) == texts(Self.consul, nil))

        let export = #"{"etcd_export":1}\#(encoded){"count":2}"#
        #expect(try read(encoded).reader.warnings.joined().contains("--base64=all"))
        #expect(try read(encoded + #"{"key":"/c","value":"Mg=="}"#).reader.warnings.joined().contains("--base64=values"))
        #expect(try read(encoded + #"{"key":"/app","value":"fast"}"#).reader.warnings == [])
        #expect(try read(encoded, base64: .all).reader.warnings + read(export).reader.warnings == [])
        #expect(refusal(export, base64: .values).contains("hand-made"))
        #expect(refusal(#"{"key":"/a","value":"MQ=="}"#, base64: .all) == "line 1: key is not base64")
    }
}
