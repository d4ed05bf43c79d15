// Converts arguments of get, put and del to requests, for these commands and for the lines of a transaction.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum KeyRequests {
    static let consistencyFlag: Flag = Flag(
        "consistency", nil, .string, "l", "l for linearizable, s for serializable", choices: ["l", "s"])
    static let getFlags: [Flag] = [
        consistencyFlag,
        Flag("order", nil, .string, "", "ASCEND or DESCEND", choices: ["ASCEND", "DESCEND"]),
        Flag(
            "sort-by",
            nil,
            .string,
            "",
            "CREATE, KEY, MODIFY, VALUE or VERSION",
            choices: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]
        ),
        Flag("limit", nil, .int, "0", "maximum number of keys"),
        Flag("prefix", nil, .bool, "", "all keys that begin with <key>"),
        Flag("from-key", nil, .bool, "", "all keys greater than or equal to <key>"),
        Flag("rev", nil, .int, "0", "read the state at this revision"),
        Flag("keys-only", nil, .bool, "", "print only keys"),
        Flag("count-only", nil, .bool, "", "print only the number of keys (needs --write-out=fields)"),
        Flag("print-value-only", nil, .bool, "", "print only values (needs the simple format)"),
        Flag("min-create-rev", nil, .int, "0", "only keys created at this revision or later"),
        Flag("max-create-rev", nil, .int, "0", "only keys created at this revision or earlier"),
        Flag("min-mod-rev", nil, .int, "0", "only keys changed at this revision or later"),
        Flag("max-mod-rev", nil, .int, "0", "only keys changed at this revision or earlier"),
        Flag("stream", nil, .bool, "", "receive the response in parts (needs members of 3.7)"),
    ]
    static let putFlags: [Flag] = [
        Flag("lease", nil, .string, "0", "lease (hexadecimal) to attach the key to"),
        Flag("prev-kv", nil, .bool, "", "print the previous value"),
        Flag("ignore-value", nil, .bool, "", "keep the key's value"),
        Flag("ignore-lease", nil, .bool, "", "keep the key's lease"),
    ]
    static let deleteFlags: [Flag] = [
        Flag("prefix", nil, .bool, "", "all keys that begin with <key>"),
        Flag("prev-kv", nil, .bool, "", "print the deleted keys and values"),
        Flag("from-key", nil, .bool, "", "all keys greater than or equal to <key>"),
        Flag("range", nil, .bool, "", "delete a range at once, without the warning"),
    ]

    /// A single zero byte. As the end of a range it means that the range has no end.
    static let zeroByte = Data([0])

    static func isSerializable(_ call: Invocation) throws(CommandExit) -> Bool {
        switch call.string(consistencyFlag.name) {
        case "s": true
        case "l": false
        case let other: throw CommandExit(ExitCode.badFeature, "unknown consistency flag \(other.quoted)")
        }
    }

    /// - Parameter words: replace the arguments.
    static func get(_ call: Invocation, words: [String]? = nil) throws(CommandExit) -> Etcdserverpb_RangeRequest {
        let words = words ?? call.arguments
        guard !words.isEmpty else {
            throw badArguments("get command needs one argument as key and an optional argument as range_end")
        }
        if call.bool("prefix"), call.bool("from-key") {
            throw badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
        }
        if call.bool("keys-only"), call.bool("count-only") {
            throw badArguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one")
        }
        var request = Etcdserverpb_RangeRequest()
        request.serializable = try isSerializable(call)
        request.key = Data(word: words[0])
        if words.count > 1 {
            if call.bool("prefix") || call.bool("from-key") {
                throw badArguments(
                    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
                )
            }
            request.rangeEnd = Data(word: words[1])
        }
        request.limit = call.int("limit")
        request.revision = max(0, call.int("rev"))
        let order = call.string("order").uppercased()
        switch order {
        case "ASCEND": request.sortOrder = .ascend
        case "DESCEND": request.sortOrder = .descend
        case "": break
        default: throw CommandExit(ExitCode.badFeature, "bad sort order \(call.string("order"))")
        }
        let target = call.string("sort-by").uppercased()
        switch target {
        case "CREATE": request.sortTarget = .create
        case "KEY": request.sortTarget = .key
        case "MODIFY": request.sortTarget = .mod
        case "VALUE": request.sortTarget = .value
        case "VERSION": request.sortTarget = .version
        case "": break
        default: throw CommandExit(ExitCode.badFeature, "bad sort target \(call.string("sort-by"))")
        }
        // The store returns keys in ascending order anyway, so sorting is not needed.
        if request.sortTarget == .key, request.sortOrder == .ascend { request.sortOrder = .none }
        if call.bool("prefix") { setPrefix(&request.key, &request.rangeEnd) }
        if call.bool("from-key") { setFromKey(&request.key, &request.rangeEnd) }
        request.keysOnly = call.bool("keys-only")
        request.countOnly = call.bool("count-only")
        (request.minCreateRevision, request.maxCreateRevision) = try bounds(call, "create", "CreateRev")
        (request.minModRevision, request.maxModRevision) = try bounds(call, "mod", "ModRev")
        return request
    }

    /// The lowest and the highest revision from the flags for `kind`; 0 means no limit.
    private static func bounds(_ call: Invocation, _ kind: String, _ name: String) throws(CommandExit) -> (Int64, Int64) {
        let least = call.int("min-\(kind)-rev"), greatest = call.int("max-\(kind)-rev")
        if greatest > 0, least > greatest {
            throw CommandExit(ExitCode.badFeature, "getMin\(name)(=\(least)) > getMax\(name)(=\(greatest))")
        }
        return (max(0, least), max(0, greatest))
    }

    static func setPrefix(_ key: inout Data, _ end: inout Data) {
        if key.isEmpty {
            key = zeroByte
            end = zeroByte
        } else {
            end = Data(prefixEnd(Array(key)))
        }
    }

    static func setFromKey(_ key: inout Data, _ end: inout Data) {
        if key.isEmpty { key = zeroByte }
        end = zeroByte
    }

    static func put(_ call: Invocation, readsInput: Bool) throws(CommandExit) -> Etcdserverpb_PutRequest {
        let words = call.arguments
        guard !words.isEmpty else {
            throw badArguments("put command needs 1 argument and input from stdin or 2 arguments")
        }
        var request = Etcdserverpb_PutRequest()
        request.key = Data(word: words[0])
        if call.bool("ignore-value") {
            if words.count > 1 { throw badArguments("put command needs only 1 argument when 'ignore-value' is set") }
            request.ignoreValue = true
        } else if words.count > 1 {
            request.value = Data(word: words[1])
        } else {
            let input: [UInt8]
            do { input = readsInput ? try Terminal.readAll() : [] } catch { throw badArguments("cannot read the value: \(error)") }
            if input.isEmpty { throw badArguments("put command needs 1 argument and input from stdin or 2 arguments") }
            request.value = Data(input)
        }
        do { request.lease = try GoNumber.int(call.string("lease"), base: 16) } catch {
            throw badArguments("bad lease ID (\(error)), expecting ID in Hex")
        }
        request.prevKv = call.bool("prev-kv")
        request.ignoreLease = call.bool("ignore-lease")
        return request
    }

    static func delete(_ call: Invocation) throws(CommandExit) -> Etcdserverpb_DeleteRangeRequest {
        let words = call.arguments
        guard !words.isEmpty, words.count <= 2 else {
            throw badArguments("del command needs one argument as key and an optional argument as range_end")
        }
        if call.bool("prefix"), call.bool("from-key") {
            throw badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
        }
        var request = Etcdserverpb_DeleteRangeRequest()
        request.key = Data(word: words[0])
        if words.count > 1 {
            if call.bool("prefix") || call.bool("from-key") {
                throw badArguments(
                    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
                )
            }
            request.rangeEnd = Data(word: words[1])
        }
        if call.bool("prefix") { setPrefix(&request.key, &request.rangeEnd) }
        if call.bool("from-key") { setFromKey(&request.key, &request.rangeEnd) }
        request.prevKv = call.bool("prev-kv")
        return request
    }
}
