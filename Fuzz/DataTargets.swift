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
    func read(_ pieces: [ArraySlice<UInt8>]) throws -> [KeyValue] {
        var (reader, pairs) = (ExportReader(), [KeyValue]())
        for piece in pieces { try reader.read(Array(piece)) { pair, _ in pairs.append(pair) } }
        try reader.finish()
        return pairs
    }
    for bytes in [Array(input), Array("{\"key\":\"a\",\"value\":\"".utf8) + input] {
        let half = bytes.count / 2
        precondition((try? read([bytes[...]])) == (try? read([bytes[..<half], bytes[half...]])), "the size of the pieces matters")
    }
}
