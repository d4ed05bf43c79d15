// The table of header fields that client and server keep identical. A field is sent as text once, and as a number after that
// (RFC 7541, section 2.3).

/// One header field.
struct HeaderField: Hashable, Sendable {
    let name: String
    let value: String
    /// The length of the name as it was sent.
    let nameBytes: Int
    /// The size that the RFC assigns to an entry of the table.
    let tableBytes: Int

    /// The lengths are those on the wire. They differ from those of the strings if the bytes were not UTF-8.
    init(name: String, value: String, nameBytes: Int? = nil, valueBytes: Int? = nil) {
        self.name = name
        self.value = value
        self.nameBytes = nameBytes ?? name.utf8.count
        tableBytes = self.nameBytes + (valueBytes ?? value.utf8.count) + 32
    }
}

/// The dynamic table. Its indexes begin after those of the static table, and the newest field has the lowest one.
struct HeaderTable {
    /// The largest size of the table until the other side sets another limit.
    static let defaultBytesMax = 4096

    /// The fields, oldest first. Those before the index `oldest` are evicted.
    private var entries: [HeaderField] = []
    private var oldest = 0
    private var bytes = 0
    /// How many entries were removed from the front of `entries`.
    private var dropped = 0
    private(set) var bytesMax = defaultBytesMax

    var count: Int { entries.count - oldest }
    /// How many fields were ever inserted. This is also the number of the next field.
    var inserted: Int { dropped + entries.count }

    mutating func resize(to bytesMax: Int) {
        self.bytesMax = bytesMax
        evict()
    }

    mutating func insert(_ field: HeaderField) {
        bytes += field.tableBytes
        entries.append(field)
        evict()
    }

    private mutating func evict() {
        while bytes > bytesMax, oldest < entries.count {
            bytes -= entries[oldest].tableBytes
            oldest += 1
        }
        guard oldest > 64, oldest * 2 > entries.count else { return }
        entries.removeFirst(oldest)
        dropped += oldest
        oldest = 0
    }

    /// The field with an index of the static or the dynamic table.
    func field(at index: Int) -> HeaderField? {
        if index <= Self.known.count { return index > 0 ? Self.known[index - 1] : nil }
        let age = index - Self.known.count
        return age <= count ? entries[entries.count - age] : nil
    }

    /// The index of the field that was the `number`th to be inserted, counted from 0; nil if it is evicted.
    func index(ofInserted number: Int) -> Int? {
        number >= dropped + oldest ? Self.known.count + inserted - number : nil
    }

    /// The static table (RFC 7541, appendix A).
    private static let known: [HeaderField] =
        [
            (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
            (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
            (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
            ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
            ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""),
            ("cache-control", ""), ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""),
            ("content-length", ""), ("content-location", ""), ("content-range", ""), ("content-type", ""),
            ("cookie", ""), ("date", ""), ("etag", ""), ("expect", ""), ("expires", ""), ("from", ""), ("host", ""),
            ("if-match", ""), ("if-modified-since", ""), ("if-none-match", ""), ("if-range", ""),
            ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""), ("location", ""), ("max-forwards", ""),
            ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""), ("referer", ""), ("refresh", ""),
            ("retry-after", ""), ("server", ""), ("set-cookie", ""), ("strict-transport-security", ""),
            ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""), ("www-authenticate", ""),
        ].map { HeaderField(name: $0.0, value: $0.1) }
}
