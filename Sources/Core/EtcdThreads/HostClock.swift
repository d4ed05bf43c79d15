// The monotonic clock that all threads of a member share.

import Dispatch
package import EtcdBase
import FoundationEssentials

package enum HostClock {
    package static func now() -> Instant { Instant(nanoseconds: DispatchTime.now().uptimeNanoseconds) }

    /// The difference between Unix time and `now()`, in nanoseconds.
    package static var unixOffset: Int64 { Int64(Date().timeIntervalSince1970 * 1e9) - Int64(clamping: now().nanoseconds) }
}
