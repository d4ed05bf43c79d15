// Writes that may touch any number of keys: transactions, deletes and revocations.
//
// A write with many keys is carried out in slices, because the thread that applies entries also runs Raft. Between two slices,
// readers see the store as it was before the write, and no batch may be sealed for the database: after a crash, the entry is
// applied again from its beginning. The size of the slices has no effect on the result, so members may use different ones.

import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages

/// The remaining part of a write.
protocol SlicedWrite: Sendable {
    /// Does the next reads and checks. All of them come before the first change.
    /// - Returns: an upper bound for the number of keys that will be written; nil if the slice is used up before all checks are
    ///   done, or if the entry waits for a job.
    mutating func prepare(_ state: inout StateMachine) throws(RequestFailure) -> Int?

    /// Writes the next keys, within a transaction of the store.
    /// - Parameter keysMax: the length of the slice.
    /// - Returns: whether everything is written.
    mutating func write(_ state: inout StateMachine, keysMax: Int) throws(RequestFailure) -> Bool

    /// Completes the write after the store's transaction has ended, and returns the response.
    mutating func finish(_ state: inout StateMachine) throws(RequestFailure) -> Reply
}

/// A write that needs more slices.
struct UnfinishedWrite: Sendable {
    enum Stage {
        /// The reads and checks are not finished, and nothing is changed yet.
        case preparing
        /// Everything is checked, and there are many keys to write.
        case prepared(keys: Int)
        /// - Parameter before: the store without the changes of this entry.
        case writing(before: StoreView)
    }

    var write: any SlicedWrite
    var stage: Stage

    var viewBefore: StoreView? { if case .writing(let before) = stage { before } else { nil } }
}

extension StateMachine {
    /// Begins a write. Nearly all writes are small, and are finished at once.
    /// - Returns: the response; nil if the write needs more slices.
    mutating func begin(_ write: some SlicedWrite) throws(RequestFailure) -> Reply? {
        var (write, stage) = (write, UnfinishedWrite.Stage.preparing)
        if let reply = try advance(&write, &stage) { return reply }
        progress.write = UnfinishedWrite(write: write, stage: stage)
        return nil
    }

    /// Carries out the next slice of the unfinished write.
    mutating func resume() throws(RequestFailure) -> Reply? {
        // The write is taken out of `progress`, so that `view` includes the entry's own changes while the slice runs.
        guard var unfinished = progress.write.take() else { return nil }
        let reply: Reply?
        do throws(RequestFailure) {
            reply = try advance(&unfinished.write, &unfinished.stage)
        } catch {
            lessor.endUnfinishedEntry()
            throw error
        }
        if reply == nil { progress.write = unfinished } else { lessor.endUnfinishedEntry() }
        return reply
    }

    private mutating func advance(
        _ write: inout some SlicedWrite, _ stage: inout UnfinishedWrite.Stage
    ) throws(RequestFailure) -> Reply? {
        switch stage {
        case .preparing:
            guard let keys = try write.prepare(&self) else { return nil }
            progress.keys += keys
            if keys > limits.keysPerSlice {
                // The caller now seals the changes of earlier entries, which would otherwise have to wait for this one.
                stage = .prepared(keys: keys)
                return nil
            }
            store.begin()
            return try continueWriting(&write, keysMax: .max)
        case .prepared(let keys):
            stage = .writing(before: view)
            lessor.beginUnfinishedEntry()
            store.begin(changesMax: keys)
            return try continueWriting(&write, keysMax: limits.keysPerSlice)
        case .writing: return try continueWriting(&write, keysMax: limits.keysPerSlice)
        }
    }

    private mutating func continueWriting(_ write: inout some SlicedWrite, keysMax: Int) throws(RequestFailure) -> Reply? {
        do throws(RequestFailure) {
            guard try write.write(&self, keysMax: keysMax) else { return nil }
        } catch {
            _ = store.end()
            throw error
        }
        endTransaction()
        return try write.finish(&self)
    }
}
