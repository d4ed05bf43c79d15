// How a hook repeats its steps, and when it gives up.

import EtcdClient
import EtcdCommandLineKit

/// A failure that may pass, so that the step is tried again. A `CommandExit` ends the command.
struct PassingFailure: Error, CustomStringConvertible {
    let description: String
}

extension CommandExit {
    /// An error that already is an exit stays the same.
    init(_ error: any Error) {
        self = error as? CommandExit ?? CommandExit(ExitCode.error, (error as? ClientError)?.cause ?? "\(error)")
    }

    var text: String { (message ?? "") + causeSuffix }
}

/// Prints the steps of a hook, and ends it when one of them has taken too long.
struct Patience {
    static let pause = Duration.milliseconds(500)

    private let limit: Duration
    /// The time of each step so far. It is summed up, so that steps which take turns cannot go on for ever.
    private var spent: [String: Duration] = [:]
    private var lastLines: (step: String, failure: String?) = ("", nil)
    private var lastEnd = ContinuousClock.now

    init(_ call: Invocation) { limit = call.duration("step-timeout") }

    /// Tries a step once, and pauses.
    mutating func attempt(_ step: String, _ body: () async throws -> Void = {}) async throws {
        if step != lastLines.step {
            Terminal.out(step + ".\n")
            lastLines = (step, nil)
        }
        var failure: String?
        do { try await body() } catch { failure = try Self.passing(error) }
        try await charge(step, failure: failure)
    }

    /// Tries until `body` succeeds.
    @discardableResult
    mutating func retrying<T>(_ step: String, _ body: () async throws -> T) async throws -> T {
        while true {
            do { return try await body() } catch { try await charge(step, failure: Self.passing(error)) }
        }
    }

    /// Leaves the time since the last step out of the account.
    mutating func forgive() { lastEnd = .now }

    private static func passing(_ error: any Error) throws -> String {
        if error is CommandExit { throw error }
        return CommandExit(error).text
    }

    private mutating func charge(_ step: String, failure: String?) async throws {
        if let failure, failure != lastLines.failure { Terminal.out("\(step): \(failure). Trying again.\n") }
        lastLines.failure = failure
        spent[step, default: .zero] += .now - lastEnd
        lastEnd = .now
        if spent[step, default: .zero] > limit {
            throw CommandExit(ExitCode.error, "this step has taken longer than hooks.stepTimeout: \(step)", cause: failure)
        }
        try await Task.sleep(for: Self.pause)
    }
}
