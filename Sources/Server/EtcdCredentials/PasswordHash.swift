// Password hashes as etcd stores them: bcrypt, in the format of Go's library. libcrypt computes them, except for passwords with
// a zero byte, because libcrypt would truncate those at that byte.
//
// Hashing is slow by design (a tenth of a second at the usual cost), so it must run on a thread that may block.

import CEtcdCrypt
package import EtcdBase
import Glibc

package enum PasswordHash {
    package static let costRange: ClosedRange<UInt64> = 4...31
    /// The cost that etcd uses if the configured one is out of range.
    package static let defaultCost: UInt64 = 10
    /// The length of the longest password. bcrypt would ignore all further bytes, so longer passwords are refused, as in Go.
    static let passwordBytesMax = 72
    /// The length of a hash: `$2a$10$`, then 22 digits of the salt, then 31 digits of the hash itself.
    private static let hashBytes = 60
    private static let saltBytes = 16

    package enum Failure: Error, CustomStringConvertible {
        case tooLong
        case library

        package var description: String {
            switch self {
            case .tooLong: "bcrypt: password length exceeds 72 bytes"
            case .library: "bcrypt: hashing failed"
            }
        }
    }

    package static func hash(_ password: String, cost: UInt64) throws(Failure) -> Bytes {
        var generator = SystemRandomNumberGenerator()
        return try hash(password, cost: cost, salt: (0..<saltBytes).map { _ in UInt8.random(in: 0...255, using: &generator) })
    }

    /// - Parameter salt: 16 bytes, which should be used once only.
    package static func hash(_ password: String, cost: UInt64, salt: [UInt8]) throws(Failure) -> Bytes {
        precondition(salt.count == saltBytes, "a salt has 16 bytes")
        if password.utf8.count > passwordBytesMax { throw .tooLong }
        guard var output = compute(password, setting: setting(cost: cost, salt: salt)) else { throw .library }
        // Go writes `2a` for the algorithm that libcrypt calls `2b`.
        output[2] = UInt8(ascii: "a")
        return Bytes(output)
    }

    /// Whether the hash belongs to the password. A malformed hash matches no password.
    /// - Parameter usualCost: the cost of a hash that is computed if `hash` is malformed. Callers pass a malformed hash for an
    ///   unknown user, and a faster response would reveal that this user does not exist.
    package static func matches(_ password: String, _ hash: Bytes, usualCost: UInt64 = defaultCost) -> Bool {
        var setting = hash.array
        guard setting.count == hashBytes, setting[0] == UInt8(ascii: "$"), setting[1] == UInt8(ascii: "2"),
            setting[3] == UInt8(ascii: "$"), !setting.contains(0)
        else {
            _ = compute(password, setting: Self.setting(cost: usualCost, salt: Array(repeating: 0, count: saltBytes)))
            return false
        }
        // Go treats all minor versions (`2a`, `2b` and so on) alike. libcrypt would use a different algorithm for some of them.
        setting[2] = UInt8(ascii: "b")
        guard let computed = compute(password, setting: String(decoding: setting, as: UTF8.self)) else { return false }
        return isEqual(computed, setting)
    }

    private static func setting(cost: UInt64, salt: [UInt8]) -> String {
        let cost = costRange.contains(cost) ? cost : defaultCost
        return "$2b$" + (cost < 10 ? "0" : "") + "\(cost)$" + encodeSalt(salt)
    }

    /// Compares two hashes in constant time, so that the response time reveals nothing about them.
    private static func isEqual(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        guard left.count == right.count else { return false }
        var difference: UInt8 = 0
        for (a, b) in zip(left, right) { difference |= a ^ b }
        return difference == 0
    }

    /// Encodes a salt or a hash.
    private static func encodeSalt(_ salt: [UInt8]) -> String { Base64.bcrypt.encode(Bytes(salt), isPadded: false) }

    /// Computes a bcrypt hash without libcrypt, so that the password can contain zero bytes.
    /// - Parameter setting: begins with `$2b$`, two digits of cost, `$` and 22 digits of salt.
    static func computeWithoutLibcrypt(_ password: [UInt8], setting: [UInt8]) -> [UInt8]? {
        let head = 7
        guard setting.count >= head + 22, setting[6] == UInt8(ascii: "$"),
            let cost = Int(String(decoding: setting[4..<6], as: UTF8.self)), costRange.contains(UInt64(cost)),
            let salt = try? Base64.bcrypt.decode(Array(setting[head..<(head + 22)]), isPadded: false).get(), salt.count == saltBytes
        else { return nil }
        let hash = Blowfish.bcrypt(password, salt: salt, cost: cost)
        // Encoding the salt again clears the unused bits of its last digit, which may be set in `setting`.
        return Array(setting[..<head]) + Array(encodeSalt(salt).utf8) + Array(encodeSalt(hash).utf8)
    }

    private static func compute(_ password: String, setting: String) -> [UInt8]? {
        if password.utf8.contains(0) { return computeWithoutLibcrypt(Array(password.utf8), setting: Array(setting.utf8)) }
        let data = UnsafeMutablePointer<crypt_data>.allocate(capacity: 1)
        defer { data.deallocate() }
        memset(data, 0, MemoryLayout<crypt_data>.size)
        guard let result = crypt_r(password, setting, data) else { return nil }
        let text = Array(String(cString: result).utf8)
        // libcrypt reports a failure as a text that begins with an asterisk.
        return text.count == hashBytes && text[0] == UInt8(ascii: "$") ? text : nil
    }
}
