// Shortens long texts for log lines.

extension String {
    /// The text itself, or the beginning and the size of a long one: `aaa...(1400000 bytes)`. Clients may send megabytes as a
    /// key or a name, and writing them to the log would hold up the thread that serves all clients.
    package func excerpt(bytesMax: Int = 1 << 10) -> String {
        let size = utf8.count
        return size <= bytesMax ? self : String(decoding: utf8.prefix(bytesMax), as: UTF8.self) + "...(\(size) bytes)"
    }
}
