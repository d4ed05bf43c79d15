// Whether and when more is read from a connection.

import DequeModule

struct ReadState {
    let turns: LoopTurns
    /// Whether NIO wants more data and the handler has not passed that on to the socket.
    var isDue = false
    /// Whether the connection waits for its turn.
    var isWaiting = false
    /// Whether the application has paused the connection.
    var isPaused = false
    /// The cost of the last read, in nanoseconds.
    var cost = 0
    /// The streams whose next message is compressed. The first one waits for its turn.
    var compressed = Deque<ServerStream>()
    var resets = ResetPolicy()
}
