// Passes a view to long work that needs the key index only at its beginning.

import Synchronization

/// Whoever keeps the job would otherwise keep the view, and with it all leaves that writes replace meanwhile.
package final class ViewHandover: Sendable {
    private let view: Mutex<StoreView?>

    package init(_ view: StoreView) { self.view = Mutex(view) }

    /// Only one caller gets the view.
    func take() throws(MVCCError) -> StoreView {
        guard let view = view.withLock({ $0.take() }) else { throw .compacted }
        return view
    }
}
