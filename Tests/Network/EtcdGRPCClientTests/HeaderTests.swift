// Checks header blocks against nghttp2.

import CEtcdNGHTTP2
import NIOCore
import Testing

@testable import EtcdGRPCClient

@Suite("Headers")
struct HeaderTests {
    private static let names = [
        "grpc-status", "content-type", ":status", "x-long-name-that-is-not-known", "token", "date",
    ]

    private static func fields(_ random: inout SeededGenerator) -> [HeaderField] {
        (0..<Int.random(in: 0...12, using: &random)).map { _ in
            // Only few different values, so that fields are repeated. The long ones contain every printable character.
            let length = [0, 1, 3, 20, 300].randomElement(using: &random) ?? 0
            let seed = Int.random(in: 0..<4, using: &random)
            let value = String((0..<length).map { Character(UnicodeScalar(UInt8(32 + ($0 * 7 + seed * 31) % 95))) })
            return HeaderField(name: names.randomElement(using: &random) ?? "a", value: value)
        }
    }

    private static func decoded(_ decoder: inout HeaderDecoder, _ block: [UInt8]) throws -> [HeaderField] {
        var fields: [HeaderField] = []
        let result = block.withUnsafeBytes { buffer in Result { try decoder.decode(buffer) { fields.append($0) } } }
        try result.get()
        return fields
    }

    @Test("reads what nghttp2 writes, while the table changes its size", arguments: 0..<50 as Range<UInt64>)
    func decoding(seed: UInt64) throws {
        var random = SeededGenerator(state: seed)
        var deflater: OpaquePointer?
        nghttp2_hd_deflate_new(&deflater, 4096)
        defer { nghttp2_hd_deflate_del(deflater) }
        var decoder = HeaderDecoder()
        for _ in 0..<60 {
            if Int.random(in: 0..<10, using: &random) == 0 {
                nghttp2_hd_deflate_change_table_size(deflater, [0, 100, 1000, 4096].randomElement(using: &random) ?? 0)
            }
            let fields = Self.fields(&random)
            var block = [UInt8](repeating: 0, count: 16 << 10)
            var storage = fields.map { (name: Array($0.name.utf8), value: Array($0.value.utf8)) }
            var entries: [nghttp2_nv] = []
            var pointers: [UnsafeMutablePointer<UInt8>] = []
            defer { for pointer in pointers { pointer.deallocate() } }
            func copy(_ bytes: [UInt8]) -> UnsafeMutablePointer<UInt8> {
                let pointer = UnsafeMutablePointer<UInt8>.allocate(capacity: max(1, bytes.count))
                pointer.initialize(from: bytes, count: bytes.count)
                pointers.append(pointer)
                return pointer
            }
            for field in storage {
                entries.append(
                    nghttp2_nv(
                        name: copy(field.name),
                        value: copy(field.value),
                        namelen: field.name.count,
                        valuelen: field.value.count,
                        flags: 0
                    )
                )
            }
            storage = []
            let count = nghttp2_hd_deflate_hd(deflater, &block, block.count, &entries, entries.count)
            try #require(count >= 0)
            #expect(try Self.decoded(&decoder, Array(block[..<count])) == fields)
        }
    }

    @Test("nghttp2 reads the encoder's blocks, whatever size it allows the table", arguments: 0..<50 as Range<UInt64>)
    func encoding(seed: UInt64) throws {
        var random = SeededGenerator(state: seed)
        var inflater: OpaquePointer?
        nghttp2_hd_inflate_new(&inflater)
        defer { nghttp2_hd_inflate_del(inflater) }
        var encoder = HeaderEncoder()
        for _ in 0..<60 {
            if Int.random(in: 0..<10, using: &random) == 0 {
                let size = [0, 100, 1000, 4096].randomElement(using: &random) ?? 0
                nghttp2_hd_inflate_change_table_size(inflater, size)
                encoder.limitTable(to: size)
            }
            let fields = Self.fields(&random)
            var block = ByteBuffer()
            encoder.beginBlock(&block)
            for field in fields {
                if Int.random(in: 0..<5, using: &random) == 0 {
                    HeaderEncoder.writeOnce(field.name, field.value, to: &block)
                } else {
                    encoder.write(field.name, field.value, to: &block)
                }
            }
            #expect(inflate(Array(block.readableBytesView), inflater) == fields)
        }
    }

    private func inflate(_ block: [UInt8], _ inflater: OpaquePointer?) -> [HeaderField]? {
        var found: [HeaderField] = []
        var index = 0
        while true {
            var field = nghttp2_nv()
            var flags: CInt = 0
            let used = block.withUnsafeBufferPointer { buffer in
                nghttp2_hd_inflate_hd2(
                    inflater,
                    &field,
                    &flags,
                    buffer.baseAddress.map { $0 + index },
                    buffer.count - index,
                    1
                )
            }
            guard used >= 0 else { return nil }
            index += used
            if flags & CInt(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 {
                found.append(
                    HeaderField(
                        name: String(
                            decoding: UnsafeBufferPointer(start: field.name, count: field.namelen),
                            as: UTF8.self
                        ),
                        value: String(
                            decoding: UnsafeBufferPointer(start: field.value, count: field.valuelen),
                            as: UTF8.self
                        )
                    )
                )
            }
            if flags & CInt(NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
                nghttp2_hd_inflate_end_headers(inflater)
                return found
            }
        }
    }

    @Test("malformed header blocks are refused: unknown indexes, numbers without an end, truncated text")
    func malformed() {
        for block: [UInt8] in [
            [0x80], [0xfe], [0xff, 0xff, 0xff, 0xff, 0xff, 0xff], [0, 5, 97], [0x3f, 0xff, 0xff, 0x7f],
            [0, 0x81, 0, 0],
        ] {
            var decoder = HeaderDecoder()
            #expect(throws: HeaderBlockError.self) { try Self.decoded(&decoder, block) }
        }
    }
}
