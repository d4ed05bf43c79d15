// Limits how many calls a client may reset before they have a response. An attacker could otherwise make the server work for
// nothing, and never have more calls open than the server allows (CVE-2023-44487).
//
// Other resets are not limited. Clients reset a call whenever they cancel a watch or renew a lease once, thousands of times a
// second.

import EtcdAdmission
import NIOCore

struct ResetPolicy {
    private var begun = NIODeadline.uptimeNanoseconds(0)
    private var count = 0
    /// Whether the client has reset too many calls. Its connection must then end.
    private(set) var isViolated = false

    mutating func recordReset(at now: NIODeadline) {
        if now - begun >= .seconds(Int64(Limits.earlyResetSeconds)) { (begun, count) = (now, 0) }
        count += 1
        if count > Limits.earlyResets { isViolated = true }
    }
}
