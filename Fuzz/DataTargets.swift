// Fuzz targets for the values that `etcdctl --decode` reads, and for the input of `etcdctl import`.

import EtcdBase
import EtcdMessages
import EtcdServerLog
import EtcdWireFormat
import Etcdctl

@Sendable func fuzzDecodedValues(_ input: UnsafeRawBufferPointer) {
    let bytes = Bytes(copying: input)
    let objects = ["ConfigMap", "Secret"].map { kind in
        var (type, envelope) = (WireWriter(), WireWriter())
        type.field(1, Bytes("v1"))
        type.field(2, Bytes(kind))
        envelope.field(1, type.bytes)
        envelope.field(2, bytes)
        return Bytes("k8s\0".utf8 + envelope.bytes.array)
    }
    for value in [bytes] + objects {
        let text = DecodedValue(value).lines.joined()
        precondition(!text.unicodeScalars.contains { $0.isDisplayControl && $0 != "\t" }, "a control character is shown")
    }
}

@Sendable func fuzzExports(_ input: UnsafeRawBufferPointer) {
    struct Outcome: Equatable {
        var pairs: [KeyValue] = []
        var warnings: [String] = []
    }
    func read(_ pieces: [ArraySlice<UInt8>], _ base64: ExportReader.EncodedFields?) throws -> Outcome {
        var (reader, outcome) = (ExportReader(base64: base64), Outcome())
        for piece in pieces { try reader.read(Array(piece)) { pair, _ in outcome.pairs.append(pair) } }
        try reader.finish()
        outcome.warnings = reader.warnings
        return outcome
    }
    // The input becomes a part of each form: a hand-made file, a dump of etcdctl or the gateway, and one of Consul.
    let frames: [(before: String, after: String)] = [
        ("", ""), (#"{"key":"a","value":""#, ""), (#"{"header":{"revision":"#, #"},"kvs":[]}"#), (#"{"header":{},"kvs":["#, ""),
        (#"{"kvs":[{"key":"YQ==","lease":"#, "}]}"), (#"{"kvs":[{"key":"YQ=="}],"count":"#, "}"),
        (#"[{"key":"a","flags":1,"value":""#, #""}]"#), ("Warning: ", "\n{\"kvs\":[]}"),
    ]
    let base64: ExportReader.EncodedFields? = [nil, .values, .all][input.count % 3]
    for frame in frames {
        let bytes = Array(frame.before.utf8) + input + frame.after.utf8
        let half = bytes.count / 2
        let whole = try? read([bytes[...]], base64)
        precondition(whole == (try? read([bytes[..<half], bytes[half...]], base64)), "the size of the pieces matters")
        precondition(whole?.warnings.joined().unicodeScalars.contains(where: \.isDisplayControl) != true, "a control character is shown")
    }
}
