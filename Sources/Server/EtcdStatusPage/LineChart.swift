// Small line charts as SVG, with a table of the newest and the highest values for people who cannot see the lines.

import EtcdGoCompatibility

/// A chart of one or two lines over the same time.
struct LineChart: Sendable {
    struct Line: Sendable {
        let name: String
        /// Nil where nothing was measured, which leaves a gap.
        let values: [Double?]
    }

    let title: String
    let lines: [Line]
    /// The time of each value, in seconds since 1970.
    let times: [Int64]
    /// A value that the lines must not reach, with its name. It is drawn as soon as a line has half of it.
    var limit: (name: String, value: Double)?
    /// Writes a value with its unit.
    let text: @Sendable (Double) -> String

    /// The coordinates are whole numbers in a large drawing, because these are shorter than decimal fractions.
    private static let width = 1800.0
    private static let height = 400.0
    private static let dash = 16
    /// The shortest time that the drawing covers. A member that has just started would otherwise seem to jump.
    private static let shortestSeconds: Int64 = 600

    private var end: Int64 { times.last ?? 0 }
    private var start: Int64 { min(times.first ?? 0, end - Self.shortestSeconds) }

    /// The value at the upper edge.
    private var top: Double {
        let highest = lines.flatMap(\.values).compactMap { $0 }.max() ?? 0
        return Self.roundedUp(max(highest, limit.map { 2 * highest >= $0.value ? $0.value : 0 } ?? 0))
    }

    /// The next number with few digits.
    static func roundedUp(_ value: Double) -> Double {
        guard value > 0, value.isFinite else { return 1 }
        var power = 1.0
        while power > value { power /= 10 }
        while power * 10 <= value { power *= 10 }
        return [1, 1.5, 2, 2.5, 3, 4, 5, 6, 8].map { $0 * power }.first { $0 >= value } ?? 10 * power
    }

    /// The line as the commands of an SVG path.
    func path(_ line: Line) -> String {
        let (top, start, seconds) = (top, start, Double(max(1, end - start)))
        var path = ""
        /// The points since the last gap.
        var points: [(x: Int, y: Int)] = []
        for (time, value) in zip(times, line.values) {
            if let value {
                points.append((Int((Double(time - start) / seconds * Self.width).rounded()), Self.y(value, top)))
            } else {
                path += Self.path(points)
                points = []
            }
        }
        return path + Self.path(points)
    }

    private static func path(_ points: [(x: Int, y: Int)]) -> String {
        guard let first = points.first else { return "" }
        // A single point would be invisible, so it becomes a short dash.
        if points.count == 1 { return "M\(first.x - dash / 2) \(first.y)h\(dash)" }
        return "M" + points.map { "\($0.x) \($0.y)" }.joined(separator: "L")
    }

    /// The distance of a value from the upper edge.
    private static func y(_ value: Double, _ top: Double) -> Int { Int(((1 - value / top) * height).rounded()) }

    private func row(_ name: String, _ style: String, now: Double?, highest: Double?) -> HTML {
        """
        <tr><th scope="row" class="line">\
        <svg class="key" viewBox="0 0 24 8" aria-hidden="true"><path class="\(style)" d="M1 4H23"/></svg>\
        \(name)</th><td>\(now.map(text) ?? "–")</td><td>\(highest.map(text) ?? "–")</td></tr>

        """
    }

    var html: HTML {
        let (top, styles) = (top, ["first", "second"])
        var rows = zip(lines, styles).map { line, style in
            row(line.name, style, now: line.values.last.flatMap { $0 }, highest: line.values.compactMap { $0 }.max())
        }
        var paths = zip(lines, styles).map { line, style -> HTML in "<path class=\"\(style)\" d=\"\(path(line))\"/>" }
        if let limit {
            rows.append(row(limit.name, "limit", now: limit.value, highest: nil))
            if limit.value <= top { paths.append("<path class=\"limit\" d=\"M0 \(Self.y(limit.value, top))H1800\"/>") }
        }
        return """
            <figure>
            <figcaption>\(title)</figcaption>
            <div class="plot"><div class="scale" aria-hidden="true"><span>\(text(top))</span><span>0</span></div>
            <svg viewBox="0 0 1800 400" preserveAspectRatio="none" role="img" \
            aria-label="\(title) as a line. The table has figures.">\
            <path class="grid" d="M0 0H1800M0 200H1800M0 400H1800"/>\(paths)</svg></div>
            <p class="times" aria-hidden="true"><span>\(clockText(start))</span><span>\(clockText(end))</span></p>
            <table><thead><tr><td></td><th scope="col">Now</th><th scope="col">Highest</th></tr></thead>
            <tbody>
            \(rows)</tbody></table>
            </figure>

            """
    }
}

/// The time of day in UTC, such as `14:05`.
func clockText(_ unixSeconds: Int64, withSeconds: Bool = false) -> String {
    let time = CivilTime(nanoseconds: unixSeconds * 1_000_000_000, offsetSeconds: 0)
    func two(_ number: Int64) -> String { number < 10 ? "0\(number)" : "\(number)" }
    return "\(two(time.hour)):\(two(time.minute))" + (withSeconds ? ":\(two(time.second))" : "")
}
