// Histograms in the form that Prometheus reads: for each bound, the number of observations up to it.

public struct Histogram: Sendable {
    @usableFromInline package let bounds: [Double]
    /// The number of observations in each bucket. The last bucket is for values above all bounds.
    @usableFromInline var counts: [UInt64]
    @usableFromInline var sum = 0.0

    /// Creates a histogram with `count` bounds. The first is `start`, and each further bound is `factor` times the one before.
    package init(start: Double, factor: Double, count: Int) {
        var (bounds, bound): ([Double], Double) = ([], start)
        for _ in 0..<count {
            bounds.append(bound)
            bound *= factor
        }
        self.bounds = bounds
        counts = Array(repeating: 0, count: count + 1)
    }

    /// - Parameter bounds: in ascending order.
    package init(bounds: [Double]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    @inlinable
    package mutating func observe(_ value: Double, times: UInt64 = 1) {
        var position = 0
        while position < bounds.count, value > bounds[position] { position += 1 }
        counts[position] += times
        sum += value * Double(times)
    }

    /// Observes `value` of each element.
    @inlinable
    package mutating func observe<Elements: Sequence>(_ elements: Elements, _ value: (Elements.Element) -> Double) {
        for element in elements { observe(value(element)) }
    }

    package var count: UInt64 { counts.reduce(0, +) }

    /// Adds the observations of a histogram with the same bounds.
    package mutating func add(_ other: Histogram) {
        precondition(bounds == other.bounds)
        for index in counts.indices { counts[index] += other.counts[index] }
        sum += other.sum
    }

    /// The observations that this histogram has in addition to `earlier`, an older copy of it.
    package func since(_ earlier: Histogram) -> Histogram {
        precondition(bounds == earlier.bounds)
        var rest = self
        for index in counts.indices { rest.counts[index] -= min(counts[index], earlier.counts[index]) }
        rest.sum -= earlier.sum
        return rest
    }

    /// The value that this share of the observations does not exceed, estimated as Prometheus does: the observations of a bucket
    /// count as evenly spread over it, and those above all bounds count as the highest bound. Nil without observations.
    package func quantile(_ share: Double) -> Double? {
        let rank = share * Double(count)
        guard rank > 0 else { return nil }
        var below = 0.0
        for (index, bound) in bounds.enumerated() {
            let inBucket = Double(counts[index])
            if below + inBucket >= rank {
                let start = index == 0 ? 0 : bounds[index - 1]
                return start + (bound - start) * (rank - below) / inBucket
            }
            below += inBucket
        }
        return bounds.last
    }

    func write(_ name: String, _ labels: String, to page: inout [UInt8]) {
        var running: UInt64 = 0
        let start: String = "\(name)_bucket{\(labels)\(labels.isEmpty ? "" : ",")le=\""
        for (index, count) in counts.enumerated() {
            running += count
            let bound = index < bounds.count ? metricNumber(bounds[index]) : "+Inf"
            page.append(words: start, bound, "\"} ", String(running), "\n")
        }
        let braces = labels.isEmpty ? "" : "{\(labels)}"
        page.append(words: name, "_sum", braces, " ", metricNumber(sum), "\n")
        page.append(words: name, "_count", braces, " ", String(running), "\n")
    }
}

/// A histogram for each set of label values. Labels become text only when the page is requested, not with each observation.
public struct HistogramFamily<Key: Hashable & Sendable>: Sendable {
    @usableFromInline let empty: Histogram
    @usableFromInline var members: [Key: Histogram] = [:]

    package init(_ empty: Histogram) {
        self.empty = empty
    }

    @inlinable
    package mutating func observe(_ key: Key, _ value: Double, times: UInt64 = 1) {
        members[key, default: empty].observe(value, times: times)
    }

    /// Observes `value` of each element, all under the same key.
    @inlinable
    package mutating func observe<Elements: Sequence>(
        _ key: Key,
        _ elements: Elements,
        _ value: (Elements.Element) -> Double
    ) {
        members[key, default: empty].observe(elements, value)
    }

    /// Adds an empty histogram, so that the page shows `key` before its first observation.
    package mutating func prepare(_ key: Key) {
        if members[key] == nil { members[key] = empty }
    }

    /// Adds the observations of a family with the same bounds.
    package mutating func add(_ other: HistogramFamily<Key>) {
        for (key, histogram) in other.members { members[key, default: empty].add(histogram) }
    }

    /// The observations of all keys together.
    package var total: Histogram { members.values.reduce(into: empty) { $0.add($1) } }

    func sorted(_ labels: (Key) -> String) -> [(labels: String, histogram: Histogram)] {
        members.map { (labels($0.key), $0.value) }.sorted { $0.0 < $1.0 }
    }
}

/// The number as Go prints a float: whole numbers have no fraction.
package func metricNumber(_ value: Double) -> String {
    if value == 0 { return "0" }
    if value == .infinity { return "+Inf" }
    if value == value.rounded(), value.magnitude < 1e6 { return String(Int64(value)) }
    // From 1e+06 on, Go prints an exponent with at least two digits.
    var text = "\(value)"
    if value.magnitude >= 1e6, value.magnitude < 1e21, !text.contains("e") {
        var digits = text.hasSuffix(".0") ? String(text.dropLast(2)) : text
        let point = digits.firstIndex(of: ".").map { digits.distance(from: digits.startIndex, to: $0) } ?? digits.count
        digits.removeAll { $0 == "." }
        while digits.last == "0", digits.count > 1 { digits.removeLast() }
        let exponent = point - 1
        text = digits.prefix(1) + (digits.count > 1 ? "." + digits.dropFirst() : "") + "e+" + (exponent < 10 ? "0" : "") + "\(exponent)"
    }
    return text
}
