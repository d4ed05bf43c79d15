// Reads a part of a file in pieces, and decompresses it if it is gzip or an entry of a zip archive.

import CEtcdZlib
import EtcdBase
import EtcdFileIO

final class Inflater {
    enum Format {
        case stored
        case deflate
        case gzip
    }

    private static let pieceBytes: Int = 1 << 20

    private let file: any File
    private let format: Format
    private var unread: Range<UInt64>
    private var input: ArraySlice<UInt8> = []
    private var isAtStreamEnd: Bool = false
    private var failure: RestoreError?
    /// zlib keeps the address of its stream, so that is allocated once. It is initialised in `init`, and freed only in `deinit`.
    private let stream: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)

    /// The offset in the file up to which it has been read.
    var offset: UInt64 { unread.lowerBound }

    init(_ file: any File, _ range: Range<UInt64>, _ format: Format) throws(RestoreError) {
        (self.file, unread, self.format) = (file, range, format)
        stream.initialize(to: z_stream())
        // The sign and the offset of the window's size tell zlib which header to expect.
        let windowBits: Int32 = format == .gzip ? MAX_WBITS + 16 : -MAX_WBITS
        guard inflateInit2_(stream, windowBits, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size)) == Z_OK else {
            throw RestoreError("read \(file.path): out of memory")
        }
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// - Returns: a megabyte, or less at the end; nil after it. What precedes damage comes before the error, for a rescue.
    func next() throws -> Bytes? {
        if format == .stored { return try read().map { Bytes($0) } }
        var output: [UInt8] = Array(repeating: 0, count: Self.pieceBytes)
        var count: Int = 0
        while count < output.count, failure == nil {
            if input.isEmpty { input = try read()?[...] ?? [] }
            if isAtStreamEnd {
                if input.isEmpty { break }
                // Tapes and `dd conv=sync` fill their last block with zeros.
                input = input.drop { $0 == 0 }
                if input.isEmpty { continue }
                // A gzip file can consist of several streams.
                inflateReset(stream)
            }
            let status: Int32 = inflate(into: &output, from: &count)
            isAtStreamEnd = status == Z_STREAM_END
            if status == Z_BUF_ERROR {
                failure = RestoreError("\(file.path) is cut off: its compressed data end early")
            } else if !isAtStreamEnd, status != Z_OK {
                // zlib's messages are constant, terminated strings.
                failure = RestoreError(
                    "\(file.path) is damaged: \(stream.pointee.msg.map { String(cString: $0) } ?? "it cannot be unpacked")")
            }
        }
        if count == 0, let failure { throw failure }
        return count == 0 ? nil : Bytes(output).prefix(count)
    }

    private func read() throws -> [UInt8]? {
        if unread.isEmpty { return nil }
        let piece: [UInt8] = try file.read(count: min(Self.pieceBytes, unread.count), at: unread.lowerBound)
        guard !piece.isEmpty else { throw RestoreError("read \(file.path): unexpected EOF") }
        unread = unread.dropFirst(piece.count)
        return piece
    }

    private func inflate(into output: inout [UInt8], from count: inout Int) -> Int32 {
        // zlib uses both pointers only during its call, and stays within the counts. Each call gets new ones, and `count` is
        // below the size of the output.
        let status: Int32 = input.withUnsafeMutableBufferPointer { source in
            output.withUnsafeMutableBufferPointer { space in
                (stream.pointee.next_in, stream.pointee.avail_in) = (source.baseAddress, UInt32(source.count))
                (stream.pointee.next_out, stream.pointee.avail_out) = (space.baseAddress?.advanced(by: count), UInt32(space.count - count))
                return CEtcdZlib.inflate(stream, Z_NO_FLUSH)
            }
        }
        input = input.suffix(Int(stream.pointee.avail_in))
        count = output.count - Int(stream.pointee.avail_out)
        return status
    }
}
