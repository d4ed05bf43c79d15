// Times of backups, as the output of the commands has them and as people type them.

import EtcdBase
import EtcdGoCompatibility
import EtcdServerLog

/// A time in UTC, rounded up to the microsecond. Rounded down and pasted into `--at`, that of a mark would choose the mark before.
package func timeText(_ nanoseconds: Int64) -> String { CivilTime.timestamp(nanoseconds: nanoseconds &+ 999) }

/// A time on the command line.
package enum TypedTime {
    /// The exit code of both tools.
    private static let badArguments: Int32 = 128
    private static let second: Int64 = 1_000_000_000
    private static let units: [(names: [Substring], seconds: Int64)] = [
        (["s", "sec", "secs", "second", "seconds"], 1), (["m", "min", "mins", "minute", "minutes"], 60),
        (["h", "hour", "hours"], 3600), (["d", "day", "days"], 86400),
    ]

    package static func isRelative(_ text: String) -> Bool { text.lowercased().split(separator: " ").last == "ago" }

    /// - Parameters:
    ///   - flag: names the value in errors.
    ///   - now: nanoseconds since 1970.
    ///   - localOffset: the offset of the local time zone in seconds, at a time in seconds since 1970.
    /// - Returns: nanoseconds since 1970.
    package static func parse(
        _ text: String, flag: String = "--at", now: Int64, localOffset: (Int64) -> Int64
    ) throws(CommandExit) -> Int64 {
        let invalid = CommandExit(
            badArguments, "\(flag) must be a time such as 2026-12-17T14:05:00Z, '2026-12-17 06:05 -0800' or '10m ago'")
        if isRelative(text) {
            guard let age = age(text.lowercased().split(separator: " ").dropLast().joined()) else { throw invalid }
            return now - age
        }
        let typed = text.uppercased().drop { $0 == " " }
        let rest = typed.dropFirst("2026-12-17".count).drop { $0 == "T" || $0 == " " }
        let clock = rest.prefix { $0.isNumber || $0 == ":" || $0 == "." }
        let local = "\(typed.prefix("2026-12-17".count))T\(clock.isEmpty ? "00:00" : clock)\(clock.count <= "14:05".count ? ":00" : "")"
        let zone = rest.dropFirst(clock.count).split(separator: " ")
        guard let asUTC = WallTime(local + "Z")?.unixNanoseconds else { throw invalid }
        guard let first = zone.first else {
            let offset = localOffset(asUTC / second - localOffset(asUTC / second))
            throw CommandExit(
                badArguments,
                "\(flag) needs a time zone: \(local)Z is this time in UTC, and \(local)\(zoneText(offset)) is this machine's local time")
        }
        // Go prints the name of the zone after its offset.
        let hasOnlyName = zone.count == 1 || zone.count == 2 && !first.allSatisfy(\.isLetter) && zone[1].allSatisfy { $0.isLetter }
        guard hasOnlyName, zone.last != "AM", zone.last != "PM", let time = WallTime(local + normalized(zone: first)) else { throw invalid }
        return time.unixNanoseconds
    }

    private static func normalized(zone: Substring) -> String {
        if zone == "UTC" || zone == "GMT" { return "Z" }
        if zone.count == "-08".count { return zone + ":00" }
        return zone.count == "-0800".count ? "\(zone.prefix(3)):\(zone.suffix(2))" : String(zone)
    }

    private static func zoneText(_ offsetSeconds: Int64) -> String {
        let parts = [abs(offsetSeconds) / 3600, abs(offsetSeconds) / 60 % 60].map { $0 < 10 ? "0\($0)" : "\($0)" }
        return (offsetSeconds < 0 ? "-" : "+") + parts.joined(separator: ":")
    }

    /// The nanoseconds of a duration of Go, or of a number with a unit in words.
    private static func age(_ text: String) -> Int64? {
        if let duration = try? GoDuration(parsing: text) { return duration.nanoseconds >= 0 ? duration.nanoseconds : nil }
        let digits = text.prefix { $0.isNumber }
        guard let count = Int64(digits), let unit = units.first(where: { $0.names.contains(text.dropFirst(digits.count)) }) else {
            return nil
        }
        let (nanoseconds, overflows) = count.multipliedReportingOverflow(by: unit.seconds * second)
        return overflows ? nil : nanoseconds
    }
}
