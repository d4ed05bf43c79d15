// Decides whether a client's messages are passed to the application.

/// Knows what the messages of a stream wait for. While they wait, it keeps the client's flow-control window closed.
struct MessageIntake {
    enum Reason {
        /// Messages wait until the client has read most of the stream's responses.
        case reader
        /// Messages wait until the client has read enough of the connection's complete responses.
        case backlog
        /// Messages wait until the application can take more of them.
        case application
        /// The next message is compressed and waits until other connections have been served.
        case turn
    }

    /// Bytes that arrived while the messages were waiting. They still count against the client's flow-control window.
    private var withheldBytes = 0
    /// What the client's messages wait for; nil if they are passed to the application.
    var waitsFor: Reason?
    /// Whether the application has paused the client's messages.
    var isPaused = false

    /// Nil until the stream has asked for one. Set to nil when the stream closes, which breaks a reference cycle.
    var turn: LargeRequests.Turn?
    /// Whether the window stays closed until `turn` begins.
    var awaitsTurn: Bool = false

    var isOpen: Bool { waitsFor == nil }

    /// - Returns: by how many bytes the client's window may be enlarged at once.
    mutating func receive(_ count: Int) -> Int {
        if isOpen, !awaitsTurn { return count }
        withheldBytes += count
        return 0
    }

    /// Called when no message waits any more.
    /// - Returns: by how many bytes the client's window may be enlarged for everything that arrived meanwhile.
    mutating func takeWithheld() -> Int {
        defer { withheldBytes = 0 }
        return withheldBytes
    }
}
