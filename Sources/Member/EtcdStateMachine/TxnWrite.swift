// Transactions that write.

import EtcdBase
import EtcdMVCC
import EtcdMessages

/// The operations of a transaction in the order in which they are carried out, and their responses.
private struct TxnCursor: Sendable {
    /// A transaction whose operations are being carried out.
    private struct Level {
        let operations: [RequestOp]
        var next = 0
        var response: TxnResponse
    }

    /// The outer transaction, followed by the nested ones that are being carried out.
    private var levels: [Level] = []
    private let branches: [Bool]
    private var entered = 0
    /// Whether the responses of finished nested transactions are kept.
    var keepsNestedResponses = false

    init(_ request: TxnRequest, _ path: TxnPath) {
        branches = path.branches
        enter(request)
    }

    /// Returns to the first operation.
    mutating func restart(_ request: TxnRequest) {
        levels.removeAll(keepingCapacity: true)
        entered = 0
        enter(request)
    }

    private mutating func enter(_ request: TxnRequest) {
        let succeeded = branches[entered]
        entered += 1
        levels.append(
            Level(operations: succeeded ? request.success : request.failure, response: TxnResponse(succeeded: succeeded)))
    }

    /// The next operation; nil at the end. A nested transaction comes before its operations, and gets its response by itself.
    mutating func next() -> RequestOp? {
        while true {
            let last = levels.count - 1
            if levels[last].next < levels[last].operations.count {
                let operation = levels[last].operations[levels[last].next]
                levels[last].next += 1
                if case .txn(let nested) = operation { enter(nested.expanded) }
                return operation
            } else if last > 0 {
                var response = levels.removeLast().response
                response.header = ResponseHeader()
                respond(keepsNestedResponses ? .txn(response) : .none)
            } else {
                return nil
            }
        }
    }

    /// Adds the response to the last operation.
    mutating func respond(_ response: ResponseOp) {
        levels[levels.count - 1].response.responses.append(response)
    }

    /// The position of the last operation in the response: one index for each level.
    var position: [Int] { levels.map { $0.next - 1 } }
    /// The response of the outer transaction. It is complete when `next` has returned nil.
    var response: TxnResponse { levels[0].response }
}

struct TxnWrite: SlicedWrite {
    /// How many keys can be compared in the time that it takes to write one.
    private static let comparedKeysPerWrite = 4
    /// How many bytes of rows the comparisons of one slice may read.
    private static let comparedBytesMax = 1 << 20

    /// How many rows one job reads from the disk. A job that takes a whole election timeout counts as a disk that hangs.
    private static let loadedRowsMax = 32

    private let request: TxnRequest
    private let hadCapacity: Bool
    private var path: TxnPath
    private var reads: ResponseReads
    /// The current position in the operations; nil until all branches are chosen. The cursor goes through the operations twice:
    /// first to check them, then to carry them out.
    private var cursor: TxnCursor?
    /// An upper bound for the number of keys that the checked operations will write.
    private var keys = 0
    /// The number of checked operations.
    private var operationCount = 0
    /// The checked deletes without an upper bound delete all keys from this one on; nil if there are none.
    private var deletedFrom: Bytes?
    private var operations = TxnOperations()
    /// The keys whose value or lease is kept. Their rows are read before the first change, because nothing can be undone after it.
    private var keptKeys: [Bytes] = []
    private var keptRows: [Bytes: Bytes] = [:]
    /// The delete that is being carried out.
    private var deletion: RangeDeletion?

    init(_ request: TxnRequest, hadCapacity: Bool, wantsReply: Bool) {
        self.request = request
        self.hadCapacity = hadCapacity
        path = TxnPath(request)
        reads = ResponseReads(isWanted: wantsReply)
    }

    /// Chooses all branches, and checks all their operations.
    mutating func prepare(_ state: inout StateMachine) throws(RequestFailure) -> Int? {
        let keysMax = state.limits.keysPerSlice
        let view = state.view
        if cursor == nil {
            guard try compare(&state, on: view) else { return nil }
            cursor = TxnCursor(request, path)
        }
        // The keys whose value or lease is kept, and is not in memory.
        var missingKeys: [Bytes] = []
        for _ in 0..<keysMax {
            if missingKeys.count == Self.loadedRowsMax { break }
            guard let operation = cursor?.next() else {
                if !missingKeys.isEmpty { break }
                for key in keptKeys { keptRows[key] = try mapStoreError { () throws(MVCCError) in try view.pair(key) } }
                cursor?.restart(request)
                // The other members need the response only for a line in their log. Freeing a large one would take milliseconds.
                cursor?.keepsNestedResponses = reads.isWanted || operationCount <= state.limits.responseOperationsMax
                return keys
            }
            keys += 1
            operationCount += 1
            operations.add(operation, isWanted: reads.isWanted)
            switch operation {
            case .range(let range): try mapStoreError { () throws(MVCCError) in try view.checkWithinTxn(range) }
            case .put(let put):
                try state.check(put)
                if put.ignoreValue || put.ignoreLease { keptKeys.append(put.key) }
                if state.needsJob(put) { missingKeys.append(put.key) }
                // No other delete can come before a put of the same key; see `WriteOverlap`.
                let isDeleted = deletedFrom.map { $0 <= put.key } ?? false
                if isDeleted, put.ignoreValue || put.ignoreLease { throw .response(.keyNotFound) }
            case .deleteRange(let delete):
                keys += state.keyCount(delete)
                if KeyRange(key: delete.key, end: delete.rangeEnd).isUnbounded { deletedFrom = min(deletedFrom ?? delete.key, delete.key) }
            case .txn(let nested):
                // No client of this member nests so deeply, and the response could exhaust the stack.
                if nested.isDeferred { reads = ResponseReads(isWanted: false) }
            case .none: break
            }
        }
        if !missingKeys.isEmpty { state.request(.loadRows(missingKeys, view)) }
        return nil
    }

    /// Makes the next slice of comparisons.
    /// - Returns: whether all branches are chosen.
    private mutating func compare(_ state: inout StateMachine, on view: StoreView) throws(RequestFailure) -> Bool {
        let keysMax = state.limits.keysPerSlice * Self.comparedKeysPerWrite
        let loaded = ReadCost(keysMax: min(keysMax, Self.loadedRowsMax), bytesMax: Self.comparedBytesMax)
        var (view, cost) = (view, state.hasFinishedJob ? loaded : ReadCost(keysMax: keysMax, bytesMax: Self.comparedBytesMax))
        view.waitsForDisk = !state.mayRequestJob
        defer { state.progress.keys += cost.keys / Self.comparedKeysPerWrite }
        do throws(RequestFailure) {
            return try path.advance(on: view, &cost)
        } catch {
            guard case .store(.notInMemory) = error else { throw error }
            state.request(.loadComparedRows(path, state.view, loaded))
            return false
        }
    }

    mutating func write(_ state: inout StateMachine, keysMax: Int) throws(RequestFailure) -> Bool {
        var keysLeft = keysMax
        while keysLeft > 0 {
            if var running = deletion.take() {
                guard running.run(&state, &keysLeft) else {
                    deletion = running
                    return false
                }
                var response = running.response
                response.header = ResponseHeader(revision: state.store.readRevision)
                cursor?.respond(.deleteRange(response))
                continue
            }
            guard let operation = cursor?.next() else { return true }
            keysLeft -= 1
            try carryOut(operation, &state)
        }
        return false
    }

    private mutating func carryOut(_ operation: RequestOp, _ state: inout StateMachine) throws(RequestFailure) {
        if reads.isWanted, operation.readsKeys { reads.position = cursor?.position ?? [] }
        switch operation {
        case .range(let range):
            let unread = RangeResponse(header: ResponseHeader(revision: state.store.readRevision))
            cursor?.respond(.range(try reads.run(range, on: state.view) ?? unread))
        case .put(let put):
            var response = try state.put(put, &reads, kept: keptRows.isEmpty ? nil : keptRows[put.key])
            response.header = ResponseHeader(revision: state.store.readRevision)
            cursor?.respond(.put(response))
        case .deleteRange(let delete): deletion = try RangeDeletion(delete, &reads, on: state.view)
        case .txn: break
        case .none: cursor?.respond(.none)
        }
    }

    mutating func finish(_ state: inout StateMachine) throws(RequestFailure) -> Reply {
        operations.count(in: &state.operations, comparisons: path.comparisons)
        try state.recordQuota(hadCapacity)
        let response = cursor?.response ?? TxnResponse()
        let isLong = operationCount > state.limits.responseOperationsMax
        let unfinished = reads.unfinished(.txn(response), isLong: isLong)
        state.progress.response = unfinished
        var reply = Reply(revision: state.store.currentRevision, body: unfinished == nil && !isLong ? response.encoded() : Bytes())
        reply.isLong = isLong
        return reply
    }
}

extension RequestOp {
    /// Whether the response has pairs.
    fileprivate var readsKeys: Bool {
        switch self {
        case .range: true
        case .put(let put): put.prevKV
        case .deleteRange(let delete): delete.prevKV
        case .txn, .none: false
        }
    }
}
