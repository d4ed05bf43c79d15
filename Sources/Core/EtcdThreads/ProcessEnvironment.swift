// The environment of this process, byte for byte. Foundation replaces bytes that are not UTF-8, which would change keys, and the
// variables of the programs that this process runs.

import EtcdGoCompatibility

#if canImport(Glibc)
@preconcurrency import Glibc
#elseif canImport(Musl)
@preconcurrency import Musl
#endif

package enum ProcessEnvironment {
    /// The entries of the form `NAME=value`, in their order. Invalid UTF-8 is preserved (``Swift/String/rawBytes``).
    package static let entries: [String] = {
        #if canImport(Glibc)
        let list: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = __environ
        #else
        let list: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = environ
        #endif
        // The list ends with a null pointer, and each entry with a zero. No program of this package changes its environment.
        var entries: [String] = []
        while let entry = list?[entries.count] {
            entries.append(String(rawBytes: UnsafeRawBufferPointer(start: entry, count: strlen(entry))))
        }
        return entries
    }()

    /// The values by name. If a name occurs twice, the first entry counts, as for `getenv`.
    package static let variables: [String: String] = {
        let pairs = entries.compactMap { entry -> (String, String)? in
            let bytes = entry.rawBytes
            return bytes.firstIndex(of: UInt8(ascii: "=")).map { (String(rawBytes: bytes[..<$0]), String(rawBytes: bytes[($0 + 1)...])) }
        }
        return Dictionary(pairs) { first, _ in first }
    }()
}
