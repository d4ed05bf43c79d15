// Reads the input of import piece by piece, also after an editor or `jq` has saved it. FORMATS.md describes the forms:
// an export, a dump of `etcdctl get -w json` or the JSON gateway, the output of `consul kv export`, and a hand-made file.
//
// The fields of an object decide its form. What is in base64 is never guessed from the text, because many words are valid base64.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
package import EtcdMessages

package struct ExportReader {
    package typealias Receiver = (KeyValue, _ line: Int) throws -> Void

    /// What is in base64 in a hand-made file.
    package enum EncodedFields: String, CaseIterable, Sendable { case values, all }

    /// Whether all fields of one name in a hand-made file would pass for text in base64.
    private struct Base64Evidence {
        private var hasField: Bool = false
        private var hasPlainField: Bool = false

        var isConvincing: Bool { hasField && !hasPlainField }

        mutating func add(_ field: JSONValue?) {
            guard !hasPlainField, field?.string != "" else { return }
            hasField = true
            hasPlainField = field?.string.flatMap { Base64.decode($0) }?.text(allowing: Bytes.whiteSpace) == nil
        }
    }

    static let version: UInt64 = 1
    /// The most warnings about single lines, so that their number does not grow with the input.
    private static let remarksMax: Int = 20

    /// The highest revision that the input names.
    package private(set) var revision: Int64 = 0
    /// Whether a dump has keys, but no value at all, as after `get --keys-only`.
    package var lacksValues: Bool { hasDumpWithoutValues || looseKeys.lackValue && !looseKeys.haveValue }

    private let encoded: EncodedFields?
    private var converter: UTF8Converter = UTF8Converter()
    private var splitter: ObjectSplitter = ObjectSplitter()
    /// The number of keys since the header; nil if no closing count is awaited.
    private var keysAfterHeader: UInt64?
    /// What was read of a dump that has not ended yet.
    private var dump: (keys: Int, hasValue: Bool) = (0, false)
    private var hasDumpWithoutValues: Bool = false
    /// For keys that `jq` may have taken out of a dump: whether some lack a value, and whether some have one.
    private var looseKeys: (lackValue: Bool, haveValue: Bool) = (false, false)
    private var hasObjects: Bool = false
    private var hasHandMadeKeys: Bool = false
    private var evidence: (keys: Base64Evidence, values: Base64Evidence) = (Base64Evidence(), Base64Evidence())
    /// A key of a hand-made file that `--base64=all` has turned into bytes that are not text. It may not have been base64.
    private var garbledKey: String?
    private var flaggedKeys: (count: Int, first: Bytes) = (0, Bytes())
    private var hasConsulNamespace: Bool = false
    private var remarks: [String] = []
    private let takesUncertainKeys: Bool
    private var uncertainKeys: Int = 0

    package init(base64: EncodedFields? = nil, takesUncertainKeys: Bool = false) {
        encoded = base64
        self.takesUncertainKeys = takesUncertainKeys
    }

    package mutating func read(_ piece: [UInt8], _ receive: Receiver) throws {
        var rest = converter.utf8(piece)[...]
        while let item = try splitter.next(&rest) {
            guard let pair = try pair(item) else { continue }
            if pair.key.isEmpty { throw invalidInput(item.line, "the key is empty") }
            try receive(pair, item.line)
        }
    }

    package func finish() throws {
        guard splitter.isComplete, converter.isComplete else { throw invalidInput(splitter.line, "the input is cut off") }
        guard hasObjects else { throw CommandExit(ExitCode.invalidInput, "the input is empty") }
        guard keysAfterHeader == nil else { throw invalidInput(splitter.line, "the export is cut off: its closing count is missing") }
    }

    /// What the user has to know about the whole input.
    package var warnings: [String] {
        var all = remarks
        if uncertainKeys > 0 {
            all.append(
                "the export has uncertain keys (\(uncertainKeys)), which may have been deleted or overwritten long before the damage. "
                    + (takesUncertainKeys ? "They are imported" : "They are left out, and --with-uncertain imports them"))
        }
        if flaggedKeys.count > 0 {
            all.append(
                "\(flaggedKeys.count) of Consul's keys have flags that are not 0, such as \(quoted(flaggedKeys.first)). "
                    + "etcd has no flags, so only the values are imported")
        }
        if hasConsulNamespace { all.append("etcd has no namespaces or partitions, so those of Consul's keys are left out") }
        if evidence.keys.isConvincing {
            all.append("all keys look like base64, but are stored as they are written. --base64=all decodes keys and values")
        } else if evidence.values.isConvincing {
            all.append("all values look like base64, but are stored as they are written. --base64=values decodes them")
        }
        if let garbledKey {
            all.append(
                "--base64=all turns keys such as \(garbledKey.quoted) into bytes that are not text. "
                    + "If the keys are not in base64, use --base64=values")
        }
        if encoded != nil, !hasHandMadeKeys { all.append("--base64 has no effect: a dump is always decoded, and only once") }
        return all
    }

    private mutating func remark(_ line: Int, _ text: String) {
        if remarks.count < Self.remarksMax { remarks.append("line \(line): \(text)") }
    }

    /// - Returns: nil for an item that is no key.
    private mutating func pair(_ item: ObjectSplitter.Item) throws -> KeyValue? {
        if item.kind == .message {
            remark(item.line, "the export has printed this message, which is skipped: \(item.text.printable)")
            return nil
        }
        hasObjects = true
        if item.kind == .keyOfDump { return try keyOfDump(try InputObject(item, keyNumber: dump.keys + 1)) }
        let object = try InputObject(item)
        if object.has("etcd_export") {
            try beginExport(object)
        } else if object.has("header") || object.has("kvs") {
            try endDump(object)
        } else if object.has("count") {
            try endExport(object)
        } else if object.has("code"), let message = (object["message"] ?? object["error"])?.string {
            throw object.invalid("this is an error of the JSON gateway, not a dump: \(message.quoted)")
        } else {
            return try object.has("flags") && keysAfterHeader == nil ? keyOfConsul(object) : keyOfExport(object)
        }
        return nil
    }

    // MARK: Exports and hand-made files

    private mutating func beginExport(_ object: InputObject) throws {
        guard object["etcd_export"] == .unsigned(Self.version) else {
            throw object.invalid("the version is \(object["etcd_export"]?.line ?? "null"), and this etcdctl reads only \(Self.version)")
        }
        guard keysAfterHeader == nil else { throw object.invalid("the export before this one is cut off: its closing count is missing") }
        guard encoded == nil else { throw object.invalid("an export marks what is in base64, so --base64 is only for hand-made files") }
        try object.allow(["etcd_export", "revision", "lost_from", "lost_to", "unchecked"])
        for text in try RescueWarnings(header: object).texts { remark(object.line, "the export comes from a damaged file: \(text)") }
        revision = max(revision, object["revision"]?.decimal ?? 0)
        keysAfterHeader = 0
    }

    private mutating func endExport(_ object: InputObject) throws {
        try object.allow(["count"])
        guard let keys = exchange(&keysAfterHeader, with: nil) else { throw object.invalid("the export is cut off: its header is missing") }
        guard object["count"] == .unsigned(keys) else {
            throw object.invalid(
                "the count is \(object["count"]?.line ?? "null"), but the export has \(keys) keys. "
                    + "If that is on purpose, correct the count, or remove both the header and the count")
        }
    }

    private mutating func keyOfExport(_ object: InputObject) throws -> KeyValue? {
        if keysAfterHeader == nil { hasHandMadeKeys = true }
        if object["value"] == nil, object["value_base64"] == nil { looseKeys.lackValue = true } else { looseKeys.haveValue = true }
        if object.has("mod_revision") {
            // `jq` has taken it out of a dump, and may have decoded it, too.
            guard encoded == .all else {
                throw object.invalid(
                    "this key was taken out of the output of \"etcdctl get\". Import that output as it is, "
                        + "or give --base64=all if the keys and values are still in base64")
            }
            return try storedKey(object)
        }
        try object.allow(["key", "key_base64", "value", "value_base64", "lease", "create_revision", "uncertain"])
        keysAfterHeader? += 1
        if object["uncertain"] ?? .bool(false) != .bool(false) {
            uncertainKeys += 1
            guard takesUncertainKeys else { return nil }
        }
        func bytes(_ name: String, isEncoded: Bool) throws -> Bytes {
            try isEncoded && object.has(name) && !object.has(name + "_base64") ? object.decoded(name) : object.bytes(name)
        }
        var pair = KeyValue(key: try bytes("key", isEncoded: encoded == .all), value: try bytes("value", isEncoded: encoded != nil))
        if encoded == .all, garbledKey == nil, pair.key.text(allowing: Bytes.whiteSpace) == nil { garbledKey = object["key"]?.string }
        if keysAfterHeader == nil, encoded != .all { evidence.keys.add(object["key"]) }
        if keysAfterHeader == nil, encoded == nil { evidence.values.add(object["value"]) }
        if let lease = object["lease"], lease != .unsigned(0) {
            guard let id = lease.string.flatMap({ UInt64($0, radix: 16) }) else {
                throw object.invalid("the lease must be hexadecimal, in quotes")
            }
            pair.lease = Int64(bitPattern: id)
        }
        pair.createRevision = try creation(object)
        return pair
    }

    private mutating func creation(_ object: InputObject) throws -> Int64 {
        // A key that was added by hand comes last.
        guard let creation = try object.revision("create_revision") else { return .max }
        revision = max(revision, creation)
        return creation
    }

    // MARK: Dumps of etcdctl and the JSON gateway

    private mutating func keyOfDump(_ object: InputObject) throws -> KeyValue {
        let pair = try storedKey(object)
        dump.keys += 1
        if !pair.value.isEmpty { dump.hasValue = true }
        return pair
    }

    private mutating func storedKey(_ object: InputObject) throws -> KeyValue {
        try object.allow(["key", "value", "lease", "create_revision", "mod_revision", "version"])
        var pair = KeyValue(key: try object.decoded("key"), value: try object.decoded("value"))
        pair.lease = try object.integer("lease") ?? 0
        pair.createRevision = try creation(object)
        revision = max(revision, try object.revision("mod_revision") ?? 0)
        return pair
    }

    private mutating func endDump(_ object: InputObject) throws {
        try object.allow(["header", "kvs", "more", "count"])
        let (keys, hasValue) = exchange(&dump, with: (0, false))
        guard object["kvs"] ?? .array([]) == .array([]) else { throw object.invalid("kvs is not a list of keys") }
        guard object["more"] ?? .bool(false) == .bool(false) else {
            throw object.invalid("the dump is incomplete (\"more\":true): a limit has ended it after \(keys) keys. Dump without a limit")
        }
        if let count = try object.integer("count"), count != keys {
            guard keys > 0 else { throw object.invalid("the dump is incomplete: it counts \(count) keys, but lists none") }
            // The count includes the keys that `--min-mod-rev` or `jq` has filtered out.
            remark(object.line, "the dump counts \(count) keys, but lists \(keys). It was filtered or edited")
        }
        if keys > 0, !hasValue { hasDumpWithoutValues = true }
        revision = max(revision, object["header"]?["revision"]?.decimal ?? 0)
    }

    // MARK: Consul

    private mutating func keyOfConsul(_ object: InputObject) throws -> KeyValue {
        try object.allow(["key", "flags", "value", "namespace", "partition"])
        guard let key = object["key"]?.string, object.has("value") else {
            throw object.invalid("a key of Consul needs \"key\" and \"value\", as text in quotes")
        }
        if object["flags"] ?? .unsigned(0) != .unsigned(0) {
            if flaggedKeys.count == 0 { flaggedKeys.first = Bytes(key) }
            flaggedKeys.count += 1
        }
        let scopes = ["namespace", "partition"].compactMap { object[$0]?.string }
        if scopes.contains(where: { !$0.isEmpty && $0 != "default" }) { hasConsulNamespace = true }
        return KeyValue(key: Bytes(key), createRevision: .max, value: try object.decoded("value"))
    }
}
