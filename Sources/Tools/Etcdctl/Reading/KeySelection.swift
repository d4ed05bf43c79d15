// The keys that a command is about. A key must fit each kind of condition that is given, and one condition of that kind.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

/// The keys from `start` up to, but without, `end`.
struct KeyInterval: Sendable, Equatable {
    var start: Bytes
    /// Nil if all later keys belong to the interval.
    var end: Bytes?

    static let all: KeyInterval = KeyInterval(prefix: Bytes())

    init(_ range: KeyRange) {
        start = range.key
        end = range.isUnbounded ? nil : range.isSingleKey ? Self.successor(of: range.key) : range.end
    }

    init(prefix: Bytes) { self.init(KeyRange(prefix: prefix)) }

    init(only key: Bytes) { self.init(KeyRange(key: key)) }

    static func successor(of key: Bytes) -> Bytes { Bytes(key.array + [0]) }

    var range: KeyRange { KeyRange(key: start, end: end ?? [0]) }

    func contains(_ key: Bytes) -> Bool { key >= start && end.map { key < $0 } ?? true }

    func intersection(_ other: KeyInterval) -> KeyInterval? {
        var common = self
        common.start = max(start, other.start)
        common.end = [end, other.end].compactMap(\.self).min()
        return common.contains(common.start) ? common : nil
    }
}

extension [KeyInterval] {
    /// The same keys, in intervals that are in order and do not overlap.
    fileprivate var union: [KeyInterval] {
        var merged: [KeyInterval] = []
        for next in sorted(by: { $0.start < $1.start }) {
            if let last = merged.last, last.contains(next.start) {
                merged[merged.count - 1].end = last.end.flatMap { end in next.end.map { Swift.max(end, $0) } }
            } else {
                merged.append(next)
            }
        }
        return merged
    }

    /// All other keys. Some of the intervals may be empty.
    fileprivate var complement: [KeyInterval] {
        var gaps: [KeyInterval] = [.all]
        for interval in union {
            gaps[gaps.count - 1].end = interval.start
            guard let end = interval.end else { break }
            gaps.append(KeyInterval(KeyRange(key: end, end: [0])))
        }
        return gaps
    }

    fileprivate func intersection(_ others: [KeyInterval]) -> [KeyInterval] { flatMap { others.compactMap($0.intersection) }.union }
}

/// A whole key, in which `*` stands for any bytes.
struct KeyPattern: Sendable {
    private let parts: [Bytes]

    init(_ text: String) {
        parts = text.rawBytes.split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false).map { Bytes(Array($0)) }
    }

    var interval: KeyInterval { parts.count == 1 ? KeyInterval(only: parts[0]) : KeyInterval(prefix: parts[0]) }

    func matches(_ key: Bytes) -> Bool {
        guard parts.count > 1, let last = parts.last else { return key == parts[0] }
        guard key.starts(with: parts[0]) else { return false }
        var rest = key.dropFirst(parts[0].count)
        // The earliest place of a part leaves the most room for the later ones, so no choice has to be taken back.
        for part in parts.dropFirst().dropLast() {
            guard let place = (0...rest.count).first(where: { rest.dropFirst($0).starts(with: part) }) else { return false }
            rest = rest.dropFirst(place + part.count)
        }
        return rest.count >= last.count && rest.dropFirst(rest.count - last.count) == last
    }
}

struct KeySelection: Sendable {
    static let prefixFlag: Flag = Flag("prefix", nil, .stringArray, "", "only keys with this prefix; can be repeated")
    static let filterFlags: [Flag] = [
        Flag("match", nil, .stringArray, "", "only keys that match this pattern, in which * stands for any text; can be repeated"),
        Flag("kubernetes-namespace", nil, .stringArray, "", "only this Namespace and its objects; can be repeated"),
        Flag("kubernetes-prefix", nil, .stringArray, KubernetesKeys.usualPrefix, "the API server's --etcd-prefix; can be repeated"),
    ]
    static let flags: [Flag] = [prefixFlag] + filterFlags
    static let all: KeySelection = KeySelection(.all)

    /// They contain all selected keys, are in order, and do not overlap. There is at least one.
    private(set) var intervals: [KeyInterval]
    private(set) var prefixes: [Bytes] = []
    private(set) var namespaces: [Bytes] = []
    private(set) var kubernetes: KubernetesKeys = KubernetesKeys()
    private var patterns: [KeyPattern] = []
    /// What the other conditions would select outside of the roots of `kubernetes`. Empty without `namespaces`.
    private var otherIntervals: [KeyInterval] = []

    init(_ interval: KeyInterval) { intervals = [interval] }

    /// Reads `filterFlags`.
    init(_ call: Invocation, within bounds: [KeyInterval]) throws(CommandExit) {
        try call.refuseEmpty(Self.filterFlags.map(\.name))
        patterns = call.all("match").map(KeyPattern.init)
        namespaces = call.all("kubernetes-namespace").map { Bytes($0.rawBytes) }
        kubernetes = KubernetesKeys(prefixes: call.all("kubernetes-prefix"))
        intervals = bounds.union
        if !patterns.isEmpty { intervals = intervals.intersection(patterns.map(\.interval)) }
        if !namespaces.isEmpty {
            let roots = kubernetes.roots.map(KeyInterval.init(prefix:))
            otherIntervals = intervals.intersection(roots.complement)
            intervals = intervals.intersection(roots)
        }
        if intervals.isEmpty {
            throw badArguments("no key can fit the prefix, --match and --kubernetes-namespace together. A pattern describes a whole key")
        }
    }

    /// Reads `flags`.
    /// - Parameter arguments: further prefixes.
    init(_ call: Invocation, arguments: [String] = []) throws(CommandExit) {
        try call.refuseEmpty([Self.prefixFlag.name])
        let prefixes = (arguments + call.all("prefix")).map { Bytes($0.rawBytes) }
        try self.init(call, within: prefixes.isEmpty ? [.all] : prefixes.map(KeyInterval.init(prefix:)))
        self.prefixes = prefixes
    }

    /// Whether the intervals may have keys that are not selected.
    var isFiltered: Bool { !patterns.isEmpty || !namespaces.isEmpty }
    var isEverything: Bool { !isFiltered && intervals == [.all] }

    /// From the first to the last interval.
    var span: KeyRange { KeyRange(key: intervals[0].start, end: intervals[intervals.count - 1].range.end) }
    /// The keys that a command may need. A Namespace is looked at even if it is not selected, and so are `UnselectedObjects`.
    var bounds: KeyRange { namespaces.isEmpty ? span : KeyInterval.all.range }

    /// Where `unselectedRoot` can find something; nil if nowhere.
    var outsideKubernetesPrefixes: KeySelection? {
        var others = Self.all
        others.intervals = otherIntervals
        return otherIntervals.isEmpty ? nil : others
    }

    func contains(_ key: Bytes) -> Bool {
        guard intervals.contains(where: { $0.contains(key) }), fitsPatterns(key) else { return false }
        return namespaces.isEmpty || kubernetes.namespace(of: key).map(namespaces.contains) == true
    }

    /// The further `--kubernetes-prefix` that would select a key; nil if there is none.
    func unselectedRoot(of key: Bytes) -> Bytes? {
        guard otherIntervals.contains(where: { $0.contains(key) }), fitsPatterns(key) else { return nil }
        return KubernetesKeys.possibleRoot(of: key, in: namespaces)
    }

    private func fitsPatterns(_ key: Bytes) -> Bool { patterns.isEmpty || patterns.contains { $0.matches(key) } }

    /// The length of the shortest of `prefixes` that the key has.
    func prefixLength(of key: Bytes) -> Int { prefixes.lazy.filter(key.starts).map(\.count).min() ?? 0 }
}

extension Bytes {
    func starts(with other: Bytes) -> Bool { prefix(other.count) == other }
}

extension Invocation {
    /// An empty variable in a script must not widen a command to all keys, or turn it to the cluster.
    func refuseEmpty(_ names: [String]) throws(CommandExit) {
        for name in names where all(name).contains("") { throw badArguments("empty string is passed to --\(name) option") }
    }

    /// - Parameter reason: follows the name of the first of these flags that is given.
    func refuse(_ names: [String], _ reason: String) throws(CommandExit) {
        if let name = names.first(where: changed.contains) { throw badArguments("--\(name) \(reason)") }
    }
}
