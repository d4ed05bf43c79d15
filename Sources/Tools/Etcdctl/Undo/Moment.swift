// A point in the history of a store, as `undo` and `history` take it.

import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdServerLog

enum Moment: Sendable, Equatable {
    case revision(Int64)
    /// Nanoseconds since 1970, and the text that was typed.
    case time(Int64, String)

    /// - Parameter flag: names the value in errors.
    init(_ text: String, flag: String) throws(CommandExit) {
        // `--until` reads numbers as every flag does, with 010 for eight. An argument is decimal.
        if let revision = (flag == "--until" ? nil : Int64(text)) ?? (try? GoNumber.int(text, base: 0)) {
            self = .revision(revision)
        } else if TypedTime.isRelative(text) || text.contains(":") || text.dropFirst().contains("-") {
            self = .time(
                try TypedTime.parse(text, flag: flag, now: LogClock.system.now(), localOffset: LogClock.system.offsetSeconds), text)
        } else {
            throw badArguments("\(text.quoted) is not the revision of a change, or a time such as 2026-12-17T14:05:00Z or '10m ago'")
        }
    }

    var isTime: Bool { if case .time = self { true } else { false } }
}
