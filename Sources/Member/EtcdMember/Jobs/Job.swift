// Work that other threads do for the services.

package import EtcdAuth
package import EtcdBBolt
import EtcdBackend
package import EtcdBase
package import EtcdLease
package import EtcdMVCC
package import EtcdMessages
package import EtcdReplica
package import EtcdStateMachine

/// A job that reads much data, waits for the disk or needs much processor time. The host runs it on another thread, and returns the
/// result with the job's token.
package enum Job: Sendable {
    case hashKV(ViewHandover, revision: Int64)
    /// Runs the next step of the hash.
    /// - Parameter isPaced: whether the thread pauses, to leave the disk and the processor to the clients.
    case compactionHash(CompactionHash, rowsMax: Int, isPaced: Bool)
    case sumRows(RowChecksums, revision: Int64)
    case range(StoreView, RangeRequest, MessageHead?, ReadSize, ResponseAllowance)
    case piece(StoreView, PieceSource)
    /// Runs the next part of a read-only transaction.
    case txn(ReadOnlyTxn, MessageHead)
    /// Completes the response to an applied write by doing its large reads and encoding it.
    case response(UnfinishedResponse, revision: Int64, MessageHead?, bytesMax: Int)
    /// Encodes the list of all leases.
    case leases([LeaseDeadline], revision: Int64, MessageHead)
    /// Encodes the response about a lease with many keys.
    case leaseTime(LeaseTime)
    case backendHash(ReadTransaction)
    /// Checks the next part of the database file.
    /// - Parameter pause: called after each megabyte. Nil if somebody waits for the result; all parts then use the same state.
    case checkDatabase(StoreCheck, pause: (@Sendable () -> Void)?)
    /// Finds the first damaged rows, with their keys.
    case findDamagedRows(StoreView)
    /// Searches the free pages of the database.
    /// - Parameter pause: called after each few megabytes.
    case searchFreePages(ReadTransaction, pause: @Sendable () -> Void)
    /// Writes the key index to its file.
    /// - Parameter pause: called after each megabyte.
    case saveKeyIndex(KeyIndexCheckpoint, to: KeyIndexFile, pause: @Sendable () -> Void)
    case snapshotPiece(SnapshotStream)
    case history(StoreView, [HistoryRequest], ReadSize, bytesMax: Int, revisionBytesMax: Int)
    /// Adds up all keys by their prefix.
    case prefixUsage(StoreView, depth: Int, WatchedKeys)
    case hashPassword(String)
    /// - Parameter hash: the stored hash; nil if there is no such user. The job takes the same time in both cases, so that its
    ///   duration does not reveal whether the user exists.
    case checkPassword(String, hash: Bytes?)
    case signToken(AuthSubject)
    /// Verifies a signed token, which takes as much processor time as a few requests.
    case verifyToken(String)
    /// Decodes and checks a request that is too large for the event loop of its client.
    case checkRequest(CheckedRequest, operationsMax: Int)
    case entry(EntryJob)
    case readLog(LogRead)

    /// Whether the job needs memory that the allocator may still keep for itself.
    package var needsMuchMemory: Bool {
        switch self {
        case .range(_, _, _, _, let allowance): allowance.expectedBytes > 0
        case .txn(let txn, _): txn.allowance.expectedBytes > 0 && txn.responseBytes == 0
        default: false
        }
    }

    package var kind: JobKind {
        switch self {
        case .hashKV, .backendHash, .prefixUsage, .findDamagedRows: .hash
        case .compactionHash: .compaction
        case .checkDatabase(_, .some), .searchFreePages, .saveKeyIndex: .check
        case .hashPassword, .checkPassword, .signToken: .password
        case .verifyToken: .token
        case .checkRequest: .request
        case .entry: .entry
        case .readLog: .log
        // Later entries may have to wait, so that decoded responses cannot pile up.
        case .response(let unfinished, _, _, _) where !unfinished.hasReads: .entry
        case .range(_, _, _, .small, _), .history(_, _, .small, _, _): .smallRead
        case .txn(let txn, _) where !txn.isLarge: .smallRead
        case .response(let unfinished, _, _, _) where !unfinished.isLarge: .smallRead
        default: .read
        }
    }
}

/// The kinds of reads on other threads. Each kind has its own threads and its own limit, so that small reads don't wait for large
/// ones.
package enum ReadSize: Sendable {
    /// A read that is cheap enough for the member's thread, but has to wait for the disk.
    case small
    case large
}

/// Jobs of different kinds run on different threads, so that they do not wait for each other.
package enum JobKind: CaseIterable, Sendable {
    case read
    /// Reads little, and waits for the disk most of the time.
    case smallRead
    /// Reads the whole store, which may take minutes.
    case hash
    /// Hashes the rows that a compaction is about to remove.
    case compaction
    /// Reads the whole database file once a day, or saves the key index, so slowly that other threads don't notice.
    case check
    /// Hashes or compares a password, or signs a token. A password takes a tenth of a second of processor time, and anybody can
    /// send one without being logged in.
    case password
    case token
    /// Checks a large request. Anybody can send one without being logged in.
    case request
    /// Prepares a committed entry, for which all later ones wait, or encodes a long response.
    case entry
    /// Reads entries from the WAL again.
    case log
}

package enum JobResult: Sendable {
    case hashKV(Result<HashKVResult, MVCCError>)
    /// The hash with its progress, and its result, which is nil if more steps follow.
    case compactionHash(CompactionHash, Result<HashKVResult?, MVCCError>)
    case rowSum(UInt64)
    case range(Result<RangeResult, MVCCError>)
    case piece(Result<(piece: Piece, rest: PieceSource?), MVCCError>)
    /// One part of a read-only transaction: the transaction with its progress, and its result, which is nil if more parts follow.
    case txn(ReadOnlyTxn, Result<TxnResult?, EtcdError>)
    case response(Result<Bytes, MVCCError>)
    case leases(Bytes)
    case leaseTime(Bytes)
    case backendHash(Result<UInt32, BBoltError>)
    /// The check with its progress.
    case databaseChecked(Result<StoreCheck, MVCCError>)
    case damagedRows([DamagedRow])
    case freePages(Result<[Range<UInt64>], BBoltError>)
    /// The problem if the file cannot be written; nil if it was.
    case keyIndexSaved(String?)
    case snapshotPiece(SnapshotStream, messages: [Bytes])
    case history(Result<[HistoryPart], MVCCError>)
    /// Fields of the response.
    case prefixUsage(Result<Bytes, MVCCError>)
    case passwordHash(Result<Bytes, EtcdError>)
    /// - Parameter tokenPrefix: the random part of a simple token; nil if the password is wrong.
    case passwordChecked(tokenPrefix: String?)
    case token(Result<String, EtcdError>)
    /// The user of the token, nil if the token is invalid, and its expiry in seconds since 1970, nil if it never expires.
    case verifiedToken(AuthSubject?, expiry: Double?)
    case checkedRequest(CheckedRequest)
    case entry(EntryJob.Result)
    case logRead(LogRead.Result)
}

/// Operations on passwords and tokens, which need the member's keys and settings. Only jobs use them, and the member itself does not.
package protocol CredentialOperations: Sendable {
    func hash(_ password: String) -> Result<Bytes, EtcdError>
    /// - Parameter hash: nil if there is no such user. The result is then false, after the same time as for a real comparison.
    func matches(_ password: String, _ hash: Bytes?) -> Bool
    func sign(_ subject: AuthSubject) -> Result<String, EtcdError>
    /// The user of the token, nil if the token is invalid, and its expiry in seconds since 1970, nil if it never expires.
    func verify(_ token: String) -> (subject: AuthSubject?, expiry: Double?)
    /// Random letters for a simple token. They must be unguessable.
    func newTokenPrefix() -> String
    /// A new digest for the hash at the end of a snapshot.
    func newSnapshotDigest() -> any SnapshotDigest
}

extension Job {
    /// Runs the job. It may take long, so never call this on the member's thread.
    /// - Parameter pace: slows down the hash of a compaction; called after each megabyte.
    package func run(_ credentials: some CredentialOperations, pace: () -> Void = {}) -> JobResult {
        switch self {
        case .hashKV(let view, let revision): return .hashKV(result { () throws(MVCCError) in try view.hashKV(revision) })
        case .compactionHash(var hash, let rowsMax, let isPaced):
            let outcome = result { () throws(MVCCError) in try hash.step(rowsMax: rowsMax) { if isPaced { pace() } } }
            return .compactionHash(hash, outcome)
        case .sumRows(let rows, let revision): return .rowSum(rows.sum(through: revision))
        case .range(let view, let request, let head, let size, let allowance):
            var cost = size == .small ? ReadCost.small : ReadCost(allowance: allowance)
            return .range(result { () throws(MVCCError) in try view.range(request, head: head, cost: &cost) })
        case .piece(let view, let source): return .piece(result { () throws(MVCCError) in try source.next(on: view) })
        case .txn(var txn, let head):
            let response = result { () throws(EtcdError) in
                try txn.isLarge ? txn.nextPart(head: head) : txn.smallResponse(waitsForDisk: true, head: head)
            }
            return .txn(txn, response)
        case .response(let unfinished, let revision, let head, let bytesMax):
            return .response(result { () throws(MVCCError) in try unfinished.finish(revision: revision, head: head, bytesMax: bytesMax) })
        case .leases(let leases, let revision, let head):
            return .leases(LeaseDeadline.list(leases, revision: revision, head: head))
        case .leaseTime(let time): return .leaseTime(time.fields)
        case .backendHash(let reader):
            return .backendHash(result { () throws(BBoltError) in try reader.backendHash() })
        case .checkDatabase(var check, let pause):
            return .databaseChecked(
                result { () throws(MVCCError) in
                    try check.checkPart(isLastOfState: pause != nil, pause: pause ?? {})
                    return check
                })
        case .findDamagedRows(let view): return .damagedRows(view.damagedRows(limit: DatabaseCheck.namedRowsMax))
        case .searchFreePages(let database, let pause):
            return .freePages(result { () throws(BBoltError) in try database.unusedPages(pause: pause) })
        case .saveKeyIndex(let checkpoint, let file, let pause):
            do {
                try file.write(checkpoint, pause: pause)
                return .keyIndexSaved(nil)
            } catch {
                return .keyIndexSaved("\(error)")
            }
        case .snapshotPiece(var stream):
            let messages = stream.next(newDigest: credentials.newSnapshotDigest)
            return .snapshotPiece(stream, messages: messages)
        case .history(let view, let requests, _, let bytesMax, let revisionBytesMax):
            return .history(
                result { () throws(MVCCError) in try view.history(requests, bytesMax: bytesMax, revisionBytesMax: revisionBytesMax) })
        case .prefixUsage(let view, let depth, let watched):
            return .prefixUsage(result { () throws(MVCCError) in try view.prefixUsage(depth: depth, watched) })
        case .hashPassword(let password): return .passwordHash(credentials.hash(password))
        case .checkPassword(let password, let hash):
            return .passwordChecked(tokenPrefix: credentials.matches(password, hash) ? credentials.newTokenPrefix() : nil)
        case .signToken(let subject): return .token(credentials.sign(subject))
        case .verifyToken(let token):
            let (subject, expiry) = credentials.verify(token)
            return .verifiedToken(subject, expiry: expiry)
        case .checkRequest(var request, let operationsMax):
            request.check(operationsMax: operationsMax)
            return .checkedRequest(request)
        case .entry(let job): return .entry(job.run())
        case .readLog(let read): return .logRead(read.run())
        }
    }
}

private func result<Value, Failure: Error>(_ body: () throws(Failure) -> Value) -> Result<Value, Failure> {
    do throws(Failure) { return .success(try body()) } catch { return .failure(error) }
}
