// Keeps entries coming to a follower whose disk is late, so that it can apply what the others have committed.
//
// A receipt is the response to an append, sent before the save. It promises nothing: it ends probing and frees the window, but never
// raises `match`. It travels as a response to a heartbeat, so that no other implementation can take it for an acknowledgement.

import EtcdBase
package import EtcdRaftMessages

extension Message {
    package var isReceipt: Bool { type == .heartbeatResponse && index != 0 }
}

extension RaftNode {
    mutating func respond(toAppend response: Message) {
        guard receiptTakers.contains(response.to), response.index != 0, !log.unstable.hasSnapshot else { return send(response) }
        var receipt = response
        receipt.type = .heartbeatResponse
        send(receipt)
        // After the save, a rejection would be long outdated. If its receipt is lost, the leader probes again.
        if !response.reject { send(response) }
    }

    mutating func handleReceipt(_ receipt: Message, from position: Int) {
        tracker.progress[position: position].isRecentlyActive = true
        guard receipt.index <= log.lastIndex, tracker.progress[position: position].state != .snapshot else { return }
        if receipt.reject { return handleRejection(receipt, from: position) }
        guard tracker.progress[position: position].receive(receipt.index) else { return }
        if tracker.progress[position: position].canRaiseCommit(to: log.committed) { sendAppend(to: position) }
        while sendAppend(to: position, evenIfEmpty: false) {}
    }
}
