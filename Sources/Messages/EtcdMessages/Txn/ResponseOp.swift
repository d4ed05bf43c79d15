// The response to one operation of a transaction.

package import EtcdBase
package import EtcdWireFormat

/// The response to the operation at the same position in the executed branch.
package enum ResponseOp: WireMessage {
    /// Nothing is set.
    case none
    case range(RangeResponse)
    case put(PutResponse)
    case deleteRange(DeleteRangeResponse)
    case txn(TxnResponse)

    package init() { self = .none }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    func write(to sink: inout some FieldSink) {
        switch self {
        case .none: break
        case .range(let operation): sink.message(1, operation)
        case .put(let operation): sink.message(2, operation)
        case .deleteRange(let operation): sink.message(3, operation)
        case .txn(let operation): sink.message(4, operation)
        }
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited):
                var operation = RangeResponse()
                if case .range(let present) = self { (operation, self) = (present, .none) }
                try reader.merge(field, into: &operation, rules: rules)
                self = .range(operation)
            case (2, .lengthDelimited):
                var operation = PutResponse()
                if case .put(let present) = self { operation = present }
                try reader.merge(field, into: &operation, rules: rules)
                self = .put(operation)
            case (3, .lengthDelimited):
                var operation = DeleteRangeResponse()
                if case .deleteRange(let present) = self { (operation, self) = (present, .none) }
                try reader.merge(field, into: &operation, rules: rules)
                self = .deleteRange(operation)
            case (4, .lengthDelimited):
                var operation = TxnResponse()
                if case .txn(let present) = self { (operation, self) = (present, .none) }
                try reader.merge(field, into: &operation, rules: rules)
                self = .txn(operation)
            default: try reader.skip(field)
            }
        }
    }
}
