// Compresses profiles and pages of metrics with gzip, as Go does.

import CEtcdZlib

/// Compresses bytes in gzip's format. Returns nil if there is not enough memory.
package func gzip(_ bytes: [UInt8]) -> [UInt8]? {
    var stream = z_stream()
    guard czlib_deflate_init_gzip(&stream, Z_BEST_SPEED) == Z_OK else { return nil }
    defer { deflateEnd(&stream) }
    var input = bytes
    let bound = Int(deflateBound(&stream, uLong(input.count)))
    var output = [UInt8](repeating: 0, count: bound)
    let status = input.withUnsafeMutableBufferPointer { source in
        output.withUnsafeMutableBufferPointer { target in
            stream.next_in = source.baseAddress
            stream.avail_in = UInt32(source.count)
            stream.next_out = target.baseAddress
            stream.avail_out = UInt32(target.count)
            return deflate(&stream, Z_FINISH)
        }
    }
    guard status == Z_STREAM_END else { return nil }
    output.removeLast(Int(stream.avail_out))
    return output
}

/// Whether the fields `Accept-Encoding` of a request allow gzip (RFC 9110, section 12.5.3).
package func acceptsGzip(_ fields: [(name: String, value: String)]) -> Bool {
    var weights: [Substring: Double] = [:]
    for field in fields where field.name.lowercased() == "accept-encoding" {
        for coding in field.value.lowercased().filter({ !$0.isWhitespace }).split(separator: ",") {
            let parts = coding.split(separator: ";")
            guard let name = parts.first else { continue }
            weights[name] = parts.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) } ?? 1
        }
    }
    return (weights["gzip"] ?? weights["*"] ?? 0) > 0
}
