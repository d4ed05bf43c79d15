// Integers and booleans in the server's flags, with the errors of Go's flag package.

import EtcdGoCompatibility

/// The error for an invalid flag value; `sentence` is the message of Go's flag package.
struct FlagValueError: Error, Equatable {
    let sentence: String

    static let syntax = FlagValueError(sentence: "parse error")
    static let range = FlagValueError(sentence: "value out of range")
}

enum GoNumbers {
    static func boolean(_ text: String) throws(FlagValueError) -> Bool {
        guard let value = GoNumber.bool(text) else { throw .syntax }
        return value
    }

    /// An unsigned integer of at most `maximum`.
    static func unsigned(_ text: String, maximum: UInt64 = .max) throws(FlagValueError) -> UInt64 {
        let value: UInt64
        do { value = try GoNumber.unsigned(text, base: 0) } catch { throw error.isOutOfRange ? .range : .syntax }
        if value > maximum { throw .range }
        return value
    }

    static func signed(_ text: String) throws(FlagValueError) -> Int64 {
        do { return try GoNumber.int(text, base: 0) } catch { throw error.isOutOfRange ? .range : .syntax }
    }
}
