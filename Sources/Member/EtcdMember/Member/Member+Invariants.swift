// Checks the invariants of all parts of a member. Only the simulator and tests do this.

import EtcdAdmission
package import EtcdBase
import EtcdReplica

extension Member {
    /// To be called between steps.
    package func checkInvariants() throws(BrokenInvariant) {
        // A failure may have left a change half done.
        if hasFailed { return }
        let admission = services.admission
        try state.replica.checkInvariants()
        try services.watches.checkInvariants()
        try admission.memory.checkInvariants()
        for pool in [admission.parkedCalls, admission.unverifiedCalls, admission.refusedWrites] { try pool.checkInvariants() }
    }
}
