// Keeps a member that tries several times a second from writing the same line each time.

import EtcdBase

struct RepeatFilter {
    private static let pause = Duration.seconds(30)
    /// Others choose parts of the texts, so there could be any number of them.
    private static let textsMax = 64

    private var written: [String: Instant] = [:]
    private var first: Instant?

    /// Whether the first text is due again. A faultless start waits for less than that, so a shorter wait deserves no warning.
    func isOverdue(now: Instant) -> Bool { now - (first ?? now) >= Self.pause }

    /// Whether the text should be written now.
    mutating func admits(_ text: String, now: Instant) -> Bool {
        written = written.filter { now - $0.value < Self.pause }
        guard written[text] == nil, written.count < Self.textsMax else { return false }
        written[text] = now
        first = first ?? now
        return true
    }
}
