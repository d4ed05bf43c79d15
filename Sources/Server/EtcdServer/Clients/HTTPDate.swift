// The `Date` header of HTTP responses, in the format of RFC 9110. The text is made only once a second.

import EtcdGoCompatibility
import Glibc

/// Confined to one event loop.
final class HTTPDate {
    private var second = Int.min
    private var text = ""

    /// The current time, such as `Sat, 28 Nov 2026 21:28:12 GMT`.
    var now: String {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME_COARSE, &time)
        if time.tv_sec != second {
            second = time.tv_sec
            text = Self.text(unixSeconds: Int64(time.tv_sec))
        }
        return text
    }

    static func text(unixSeconds: Int64) -> String { WallTime(unixNanoseconds: unixSeconds * 1_000_000_000).httpDate }
}
