// Passwords and tokens of a member. They are easy to guess, cost nothing and are the same in every run, unlike bcrypt's hashes and
// real signatures.

import EtcdAuth
import EtcdBase
import EtcdMember
import EtcdMessages

struct SimulatedCredentials: CredentialOperations {
    private struct NoDigest: SnapshotDigest {
        mutating func update(_ bytes: UnsafeRawBufferPointer) {}
        mutating func finish() -> Bytes { Bytes() }
    }

    /// The number of the job. It makes all tokens different.
    let jobNumber: UInt64

    static func hash(of password: String) -> Bytes { Bytes("hash of \(password)") }

    func hash(_ password: String) -> Result<Bytes, EtcdError> { .success(Self.hash(of: password)) }
    func matches(_ password: String, _ hash: Bytes?) -> Bool { hash == Self.hash(of: password) }
    func sign(_ subject: AuthSubject) -> Result<String, EtcdError> { .success("\(subject.revision):\(subject.user)") }

    func verify(_ token: String) -> (subject: AuthSubject?, expiry: Double?) {
        let parts = token.split(separator: ":", maxSplits: 1)
        guard parts.count == 2, let revision = UInt64(parts[0]) else { return (nil, nil) }
        return (AuthSubject(user: String(parts[1]), revision: revision), nil)
    }

    func newTokenPrefix() -> String { "job\(jobNumber)" }

    func newSnapshotDigest() -> any SnapshotDigest { NoDigest() }
}
