// The attributes of requests in spans, under etcd's names.

import EtcdBase
import EtcdMessages
import EtcdTracing

extension RangeRequest {
    var spanAttributes: [SpanAttribute] {
        [
            SpanAttribute("range_begin", key), SpanAttribute("range_end", rangeEnd), SpanAttribute("rev", revision),
            SpanAttribute("limit", limit), SpanAttribute("count_only", countOnly), SpanAttribute("keys_only", keysOnly),
        ]
    }
}

extension PutRequest {
    var spanAttributes: [SpanAttribute] { [SpanAttribute("key", key)] }
}

extension DeleteRangeRequest {
    var spanAttributes: [SpanAttribute] { [SpanAttribute("range_begin", key), SpanAttribute("range_end", rangeEnd)] }
}

extension CompactionRequest {
    var spanAttributes: [SpanAttribute] { [SpanAttribute("is_physical", physical), SpanAttribute("rev", revision)] }
}

extension WatchCreateRequest {
    func spanAttributes(of range: KeyRange) -> [SpanAttribute] {
        [
            SpanAttribute("key", range.key), SpanAttribute("range_end", range.isUnbounded ? Bytes() : range.end),
            SpanAttribute("start_rev", startRevision), SpanAttribute("progress_notify", progressNotify),
            SpanAttribute("prev_kv", prevKV), SpanAttribute("fragment", fragment),
        ]
    }
}

extension TxnRequest {
    func spanAttributes(isReadOnly: Bool) -> [SpanAttribute] {
        [
            SpanAttribute("compare_first_key", compare.first { !$0.key.isEmpty }?.key ?? Bytes()),
            SpanAttribute("success_first_key", success.lazy.compactMap(\.firstKey).first ?? Bytes()),
            SpanAttribute("success_first_type", success.lazy.compactMap(\.spanName).first ?? ""),
            SpanAttribute("success_first_lease", success.lazy.compactMap(\.lease).first ?? -1),
            SpanAttribute("compare_len", Int64(compare.count)), SpanAttribute("success_len", Int64(success.count)),
            SpanAttribute("failure_len", Int64(failure.count)), SpanAttribute("read_only", isReadOnly),
        ]
    }
}

extension RequestOp {
    /// The key of the operation; nil for a nested transaction, and if the key is empty.
    fileprivate var firstKey: Bytes? {
        let key: Bytes
        switch self {
        case .range(let request): key = request.key
        case .put(let request): key = request.key
        case .deleteRange(let request): key = request.key
        case .txn, .none: return nil
        }
        return key.isEmpty ? nil : key
    }

    fileprivate var spanName: String? {
        switch self {
        case .range: "range"
        case .put: "put"
        case .deleteRange: "delete_range"
        case .txn: "txn"
        case .none: nil
        }
    }

    fileprivate var lease: Int64? {
        if case .put(let request) = self { request.lease } else { nil }
    }
}
