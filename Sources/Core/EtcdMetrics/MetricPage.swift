// A page of metrics in Prometheus' text format.

package struct MetricPage: ~Copyable {
    private static let usualBlockBytes: Int = 512

    private var blocks: [(name: String, text: [UInt8])] = []
    private let help: [String: String]

    /// - Parameter help: the help text of each metric, by name.
    package init(help: [String: String]) {
        self.help = help
    }

    /// The page with all metrics, ordered by name.
    package consuming func text() -> String {
        blocks.sort { $0.name < $1.name }
        var page: [UInt8] = []
        page.reserveCapacity(blocks.reduce(0) { $0 + $1.text.count })
        for block in blocks { page += block.text }
        return String(decoding: page, as: UTF8.self)
    }

    /// A label, such as `method="Put"`. Its value may be any text, also one that a client has chosen.
    package static func label(_ name: String, _ value: String) -> String {
        // A quote and a combining mark after it are one `Character`, but Prometheus sees the quote. So this compares scalars.
        let escaped = value.unicodeScalars.reduce(into: "") { output, scalar in
            switch scalar {
            case "\\": output += "\\\\"
            case "\"": output += "\\\""
            case "\n": output += "\\n"
            default: output.unicodeScalars.append(scalar)
            }
        }
        return "\(name)=\"\(escaped)\""
    }

    private func head(_ name: String, _ type: String) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(Self.usualBlockBytes)
        text.append(words: "# HELP ", name, " ", help[name] ?? "", "\n# TYPE ", name, " ", type, "\n")
        return text
    }

    package mutating func gauge(_ name: String, _ value: some BinaryInteger) { gauge(name, Double(value)) }
    package mutating func gauge(_ name: String, _ value: Double) { single(name, "gauge", value) }
    package mutating func counter(_ name: String, _ value: some BinaryInteger) { counter(name, Double(value)) }
    package mutating func counter(_ name: String, _ value: Double) { single(name, "counter", value) }

    private mutating func single(_ name: String, _ type: String, _ value: Double) {
        var text: [UInt8] = head(name, type)
        text.append(words: name, " ", metricNumber(value), "\n")
        blocks.append((name, text))
    }

    /// Adds a metric with one line for each set of labels. If `members` is empty, the page omits the metric, as with Go's
    /// library.
    package mutating func family(_ name: String, _ type: String, _ members: [(labels: String, value: Double)]) {
        guard !members.isEmpty else { return }
        var text = head(name, type)
        for member in members { text.append(words: name, "{", member.labels, "} ", metricNumber(member.value), "\n") }
        blocks.append((name, text))
    }

    package mutating func histogram(_ name: String, _ histogram: Histogram) {
        var text = head(name, "histogram")
        histogram.write(name, "", to: &text)
        blocks.append((name, text))
    }

    /// - Parameter labels: the text between the braces, such as `method="Put"`.
    package mutating func histogram<Key>(
        _ name: String, _ family: HistogramFamily<Key>, labels: (Key) -> String
    ) {
        let members = family.sorted(labels)
        guard !members.isEmpty else { return }
        var text = head(name, "histogram")
        for (labels, histogram) in members { histogram.write(name, labels, to: &text) }
        blocks.append((name, text))
    }
}

extension [UInt8] {
    /// A page has thousands of lines, and building each as a `String` takes several times as long.
    @inline(__always)
    mutating func append(words: String...) {
        for var word in words { word.withUTF8 { append(contentsOf: $0) } }
    }
}
