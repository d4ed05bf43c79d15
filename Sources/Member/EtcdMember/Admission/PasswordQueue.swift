// A queue of passwords that must be hashed or compared. Each takes a tenth of a second of processor time, and anybody can send any
// number of them without being logged in.

enum PasswordOwner: Hashable {
    case user(String)
    /// Logins with names that no user has.
    case unknownUser
    /// New passwords, which only administrators may set.
    case administrator
}

/// Passwords are processed one at a time. Each user has a separate queue, and the queues take turns. So a flood of attempts for one
/// user, or for users that do not exist, does not keep others from logging in.
struct PasswordQueue<Work> {
    private struct WaitingPassword {
        let writer: any ResponseWriter
        let bytes: Int
        let work: Work
    }

    private struct OwnerQueue {
        var passwords: ArraySlice<WaitingPassword> = []
        var bytes = 0
    }

    /// The most passwords of one owner that may wait. There can be many after a restart, when all clients log in again.
    private static var countMax: Int { 1024 }
    /// The most memory that the waiting passwords of one owner may use. A single password may use more.
    private static var bytesMax: Int { 1 << 20 }

    private var queues: [PasswordOwner: OwnerQueue] = [:]
    /// The owners with waiting passwords, each once, in the order of their turns.
    private var turns: ArraySlice<PasswordOwner> = []
    private var isBusy = false

    /// - Parameter bytes: the size of the data that is kept with the call while it waits.
    /// - Returns: false if too many passwords of this owner are waiting.
    mutating func add(_ owner: PasswordOwner, _ writer: any ResponseWriter, bytes: Int, _ work: Work) -> Bool {
        let (count, waitingBytes) = (queues[owner]?.passwords.count ?? 0, queues[owner]?.bytes ?? 0)
        // The first password is always accepted, because a single one may be larger than `bytesMax`.
        guard count < Self.countMax, count == 0 || waitingBytes + bytes <= Self.bytesMax else { return false }
        if count == 0 { turns.append(owner) }
        queues[owner, default: OwnerQueue()].passwords.append(WaitingPassword(writer: writer, bytes: bytes, work: work))
        queues[owner]?.bytes += bytes
        return true
    }

    /// Removes and returns the work for the next password; nil while another one is being processed. The caller
    /// must call `done` when it is finished. Calls of disconnected clients are skipped.
    mutating func next() -> Work? {
        while !isBusy, let owner = turns.popFirst(), let password = queues[owner]?.passwords.popFirst() {
            queues[owner]?.bytes -= password.bytes
            if queues[owner]?.passwords.isEmpty == true { queues[owner] = nil } else { turns.append(owner) }
            guard password.writer.isOpen else { continue }
            isBusy = true
            return password.work
        }
        return nil
    }

    mutating func done() { isBusy = false }

    /// Empties the queue.
    /// - Returns: the calls that were waiting.
    mutating func takeAll() -> [any ResponseWriter] {
        let writers = queues.values.flatMap { $0.passwords.map(\.writer) }
        (queues, turns) = ([:], [])
        return writers
    }
}
