// Transactions: compares, and the operations of both branches.

package import EtcdBase
package import EtcdWireFormat

/// Executes `success` if all compares are true, otherwise `failure`.
package struct TxnRequest: WireMessage {
    package var compare: [Compare]
    package var success: [RequestOp]
    package var failure: [RequestOp]
    /// The encoded content of a transaction that lies too deep in an entry of the log. This bounds every recursion, also the one that
    /// frees the request.
    private var deferred: [Bytes] = []

    package init(compare: [Compare] = [], success: [RequestOp] = [], failure: [RequestOp] = []) {
        self.compare = compare
        self.success = success
        self.failure = failure
    }

    package init() {
        self.init(compare: [])
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.messages(1, compare)
        sink.messages(2, success)
        sink.messages(3, failure)
        for part in deferred { sink.append(part) }
    }

    /// Whether the lists are empty only because they are not decoded yet. Code that applies entries uses `expanded` or `withNested`.
    package var isDeferred: Bool { !deferred.isEmpty }

    /// The transaction with its lists. It stays deferred if it is malformed, which none in a decoded entry is.
    package var expanded: TxnRequest {
        guard isDeferred else { return self }
        var request = TxnRequest()
        do throws(WireError) { for part in deferred { try request.merge(part, rules: .entry) } } catch { return self }
        return request
    }

    /// This transaction and all that are nested in either branch, expanded, in no particular order.
    package var withNested: NestedTxns { NestedTxns(outermost: self) }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        // The transaction, its operations and their requests need a level each.
        if rules.isLenient, rules.levels < 3 { return deferred.append(bytes) }
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): compare.append(try reader.element(field, rules: rules))
            case (2, .lengthDelimited): success.append(try reader.element(field, rules: rules))
            case (3, .lengthDelimited): failure.append(try reader.element(field, rules: rules))
            default: try reader.skip(field)
            }
        }
    }
}

/// Visits nested transactions without recursion.
package struct NestedTxns: Sequence, IteratorProtocol {
    /// Not in `waiting`, so that a transaction without nested ones needs no allocation.
    private var outermost: TxnRequest?
    private var waiting: [TxnRequest] = []

    fileprivate init(outermost: TxnRequest) { self.outermost = outermost }

    package mutating func next() -> TxnRequest? {
        guard let txn = (outermost.take() ?? waiting.popLast())?.expanded else { return nil }
        for case .txn(let nested) in txn.success { waiting.append(nested) }
        for case .txn(let nested) in txn.failure { waiting.append(nested) }
        return txn
    }
}

/// The responses of the executed branch, one for each operation.
package struct TxnResponse: WireMessage {
    package var header: ResponseHeader?
    /// Whether all compares were true.
    package var succeeded: Bool
    package var responses: [ResponseOp]

    package init(header: ResponseHeader? = nil, succeeded: Bool = false, responses: [ResponseOp] = []) {
        self.header = header
        self.succeeded = succeeded
        self.responses = responses
    }

    package init() {
        self.init(header: nil)
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.message(1, header)
        sink.field(2, succeeded)
        sink.messages(3, responses)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .varint): succeeded = try reader.bool(field)
            case (3, .lengthDelimited): responses.append(try reader.element(field, rules: rules))
            default: try reader.skip(field)
            }
        }
    }
}
