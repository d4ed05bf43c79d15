// Waits until sockets can be read or written.

import CEtcdEPoll
import Glibc

struct Poller {
    private let descriptor = epoll_create1(0)
    private var events = [epoll_event](repeating: epoll_event(), count: 64)

    /// - Parameter number: identifies the socket in the result of `wait`.
    func add(_ socket: Int32, number: Int) { control(EPOLL_CTL_ADD, socket, number, EPOLLIN.rawValue) }

    /// Waits until the socket can be read, and written too if `isBlocked`.
    func update(_ socket: Int32, number: Int, isBlocked: Bool) {
        control(EPOLL_CTL_MOD, socket, number, EPOLLIN.rawValue | (isBlocked ? EPOLLOUT.rawValue : 0))
    }

    func remove(_ socket: Int32) { control(EPOLL_CTL_DEL, socket, 0, 0) }

    private func control(_ operation: Int32, _ socket: Int32, _ number: Int, _ interest: UInt32) {
        var event = epoll_event(events: interest, data: epoll_data(u64: UInt64(number)))
        epoll_ctl(descriptor, operation, socket, &event)
    }

    /// - Parameter nanoseconds: the longest time to wait.
    /// - Returns: the numbers of the sockets that are ready.
    mutating func wait(nanoseconds: UInt64) -> [Int] {
        var timeout = timespec(tv_sec: Int(nanoseconds / 1_000_000_000), tv_nsec: Int(nanoseconds % 1_000_000_000))
        let count = epoll_pwait2(descriptor, &events, Int32(events.count), &timeout, nil)
        return events.prefix(max(0, Int(count))).map { Int($0.data.u64) }
    }
}
