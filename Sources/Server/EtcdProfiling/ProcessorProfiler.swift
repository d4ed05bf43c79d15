// The CPU profile: records the running stacks, a hundred times in each second of CPU time.

import CEtcdProfiler
import EtcdBase
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum ProcessorProfiler {
    enum Failure: Error, Equatable {
        /// Another profile is being recorded. A process has only one timer and one signal for profiles.
        case inUse
        /// The error number of a failed system call.
        case system(Int32)

        var description: String {
            switch self {
            case .inUse: "cpu profiling already in use"
            case .system(let number): systemText(number)
            }
        }
    }

    /// Samples per second of CPU time, as in Go.
    static let frequency = 100
    private static let isRunning = Atomic(false)
    /// The pause between two collections of the recorded stacks. It is short enough that the buffer does not overflow, even with
    /// many processors.
    private static let pause = Duration.seconds(1)
    /// The longest duration of a profile (34 years). The limit prevents an overflow when times are added.
    private static let secondsMax: Int64 = 1 << 30

    /// Records a profile.
    /// - Throws: `Failure`, or `CancellationError` if the task is cancelled.
    static func profile(seconds: Int64) async throws -> Profile {
        guard !isRunning.exchange(true, ordering: .acquiringAndReleasing) else { throw Failure.inUse }
        defer { isRunning.store(false, ordering: .releasing) }
        let number = cprofiler_begin(Int32(frequency))
        guard number == 0 else { throw Failure.system(number) }
        defer {
            cprofiler_stop()
            cprofiler_end()
        }
        let clock = ContinuousClock()
        let (begun, wallBegun) = (clock.now, ProcessFacts.nanosecondsSince1970())
        let end = begun.advanced(by: .seconds(min(seconds, secondsMax)))
        var stacks = RecordedStacks()
        while clock.now < end {
            try await Task.sleep(for: min(pause, clock.now.duration(to: end)), clock: clock)
            stacks.take()
        }
        cprofiler_stop()
        stacks.take()
        var profile = stacks.profile(period: 1_000_000_000 / Int64(frequency), dropped: cprofiler_dropped())
        profile.nanoseconds = wallBegun
        profile.durationNanoseconds = begun.duration(to: clock.now).nanoseconds
        return profile
    }
}

extension Duration {
    fileprivate var nanoseconds: Int64 { components.seconds * 1_000_000_000 + components.attoseconds / 1_000_000_000 }
}

/// How often each stack was seen, by thread.
struct RecordedStacks {
    private struct Stack: Hashable {
        var thread: UInt64
        var addresses: ArraySlice<UInt64>
    }

    private var counts: [Stack: Int64] = [:]
    private var threadNames: [UInt64: String] = [:]
    private var refused: UInt64 = 0
    private var words = [UInt64](repeating: 0, count: Int(CPROFILER_WORDS))
    /// The largest number of different stacks. Programs normally have fewer. The limit bounds the memory for a long profile.
    private static let stacksMax = 50_000

    /// Collects the stacks that the signal handler has recorded. Only one thread of the process may call this at a time.
    mutating func take() {
        let count = words.withUnsafeMutableBufferPointer { $0.baseAddress.map { cprofiler_take($0) } ?? 0 }
        record(words[..<count])
    }

    /// Counts recorded stacks. For each stack, `words` has the number of addresses, the thread, and then the addresses.
    mutating func record(_ words: ArraySlice<UInt64>) {
        var rest = words
        while let count = rest.first, count <= UInt64(rest.count) - 2 {
            let body = rest.dropFirst(2).prefix(Int(count))
            let stack = Stack(thread: rest[rest.startIndex + 1], addresses: body)
            rest = rest.dropFirst(2 + Int(count))
            if counts[stack] != nil {
                counts[stack, default: 0] += 1
            } else if counts.count < Self.stacksMax {
                // Copies the addresses, because the slice would keep the whole buffer in memory.
                counts[Stack(thread: stack.thread, addresses: Array(body)[...])] = 1
                if threadNames[stack.thread] == nil {
                    threadNames[stack.thread] = ProcessFacts.threadName(stack.thread)
                }
            } else {
                refused += 1
            }
        }
    }

    /// - Parameter period: nanoseconds of CPU time between two samples.
    func profile(period: Int64, dropped: UInt64) -> Profile {
        var profile = Profile(
            sampleTypes: [.init("samples", "count"), .init("cpu", "nanoseconds")],
            periodType: .init("cpu", "nanoseconds"),
            period: period
        )
        var merged: [Profile.SampleKey: Int64] = [:]
        for (stack, count) in counts {
            // A return address may already belong to the next function, so the address before it is used.
            let frames = stack.addresses.enumerated().map {
                Frame.address($0.offset == 0 ? $0.element : $0.element - 1)
            }
            let label = Profile.Label(key: "thread", text: threadNames[stack.thread] ?? "")
            merged[Profile.SampleKey(stack: frames, labels: [label]), default: 0] += count
        }
        profile.samples = merged.map { ($0.key, [$0.value, $0.value * period]) }
        profile.mappings = ProcessFacts.mappings()
        profile.names = SymbolNames.names(
            of: counts.keys.reduce(into: Set()) { set, stack in
                for (index, address) in stack.addresses.enumerated() { set.insert(index == 0 ? address : address - 1) }
            }
        )
        if dropped + refused > 0 {
            profile.comments.append("\(dropped + refused) samples are missing: there was no room for them")
        }
        return profile
    }
}
