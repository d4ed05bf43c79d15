// The exit codes of Go's etcdctl and etcdutl.

package enum ExitCode {
    package static let error: Int32 = 1
    package static let badConnection: Int32 = 2
    /// The exit code of a Go program that panics, as etcdutl does if it cannot open a database.
    package static let panic: Int32 = 2
    package static let invalidInput: Int32 = 3
    package static let badFeature: Int32 = 4
    package static let interrupted: Int32 = 5
    package static let io: Int32 = 6
    package static let badArguments: Int32 = 128
}

package func badArguments(_ message: String) -> CommandExit { CommandExit(ExitCode.badArguments, message) }
