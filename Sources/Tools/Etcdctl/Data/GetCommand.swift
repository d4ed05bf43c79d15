// The command get with the flags that Go's etcdctl lacks. Keys in their own order are printed as they are read.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

struct GetCommand {
    static let flags: [Flag] =
        KeySource.flags.filter { $0.name != "rev" } + KeySelection.filterFlags + DataOutput.decodeFlags
        + [RescueWarnings.flag, Flag("raw", nil, .bool, "", "print exactly the bytes of one value; fails if there is none")]

    private let call: Invocation
    private let output: DataOutput
    private var request: Etcdserverpb_RangeRequest
    private var printer: Printer
    private let isForTerminal: Bool = Terminal.isOutputTerminal
    /// The response without its pairs and its header.
    private var ending: Etcdserverpb_RangeResponse = .init()
    private var shown: Int64 = 0
    private var rawValue: Bytes?

    static func run(_ call: Invocation) async throws {
        if call.bool("raw") { ProgressLine.disableIfOutputIsTerminal() }
        let all: [Printer.Format] = [.simple, .table, .json] + (call.bool("decode") ? [] : [.fields, .protobuf])
        try await DataOutput.run(call, formats: call.bool("raw") || call.bool("print-value-only") ? [.simple] : all) { output in
            var command = try GetCommand(call, output)
            try await command.run()
        }
    }

    private init(_ call: Invocation, _ output: DataOutput) throws {
        self.call = call
        self.output = output
        printer = output.printer
        printer.valueOnly = call.bool("print-value-only")
        let filters = ["match", "kubernetes-namespace"]
        let hasAllKeys = call.arguments.isEmpty && filters.contains(where: call.changed.contains)
        request = try KeyRequests.get(call, words: hasAllKeys ? [""] : nil)
        if hasAllKeys { (request.key, request.rangeEnd) = (KeyRequests.zeroByte, KeyRequests.zeroByte) }
        if request.key.isEmpty { throw CommandExit(ExitCode.error, "etcdserver: key is not provided") }
        if request.rangeEnd.isEmpty { try call.refuse(filters, "needs --prefix, a range, or no key at all") }
        if request.countOnly, printer.format != .fields { throw badArguments("--count-only is only for `--write-out=fields`") }
        if printer.format == .protobuf, isForTerminal { throw badArguments("protobuf is binary: send it to a file or a pipe") }
        if call.bool("raw") { try call.refuse(["decode", "keys-only", "hex"], "and --raw exclude each other") }
        if call.bool("decode") {
            try call.refuse(["keys-only"], "and --decode exclude each other")
        } else {
            try call.refuse(["show-secrets"], "needs --decode")
        }
    }

    private mutating func run() async throws {
        let selection = try KeySelection(call, within: [KeyInterval(KeyRange(key: Bytes(request.key), end: Bytes(request.rangeEnd)))])
        let state = try await output.open(selection, call)
        request.revision = state.revision
        if request.rangeEnd.isEmpty || request.sortOrder != .none || request.sortTarget != .key {
            try await readAtOnce(state, selection)
        } else {
            try await readInPages(state, selection)
        }
        if call.bool("raw") { return try printRaw() }
        switch printer.format {
        case .protobuf: try output.write(bytes: ending.serializedBytes())
        case .fields: try output.write(printer.rangeEnding(ending))
        default:
            let fields = try json(ending).dropFirst()
            try output.finish(header: ["key", "value"], json: (shown > 0 ? "]" : "") + (fields == "}" ? "" : ",") + fields)
        }
    }

    private mutating func readAtOnce(_ state: StoreState, _ selection: KeySelection) async throws {
        var whole = request
        if selection.isFiltered {
            whole.key = selection.span.key.data
            whole.rangeEnd = selection.span.end.data
            (whole.limit, whole.countOnly) = (0, false)
        }
        let response = try await state.reader.read([whole])[0]
        let pairs = response.kvs.filter { selection.contains(Bytes($0.key)) }
        ending.more = response.more
        ending.count = selection.isFiltered ? Int64(pairs.count) : response.count
        try begin(response.header)
        for pair in pairs { try add(pair) }
    }

    private mutating func readInPages(_ state: StoreState, _ selection: KeySelection) async throws {
        func isWithin(_ revision: Int64, _ least: Int64, _ greatest: Int64) -> Bool {
            revision >= least && (greatest == 0 || revision <= greatest)
        }
        var cursor = StoreState.Cursor(state, selection, needsValues: !request.keysOnly && !request.countOnly)
        // A refusal comes before any output.
        _ = try await cursor.peek()
        try begin(state.reader.header)
        while let pair = try await cursor.next() {
            output.progress.advance(by: 1)
            // As in a member, the count includes the keys that the revisions filter out.
            ending.count += 1
            guard isWithin(pair.createRevision, request.minCreateRevision, request.maxCreateRevision) else { continue }
            if isWithin(pair.modRevision, request.minModRevision, request.maxModRevision) { try add(pair) }
            guard ending.more else { continue }
            if [.simple, .table].contains(printer.format) { return }
            cursor.needsValues = false
        }
    }

    private func begin(_ header: Etcdserverpb_ResponseHeader) throws {
        switch printer.format {
        case .protobuf: try output.write(bytes: printer.get(.with { $0.header = header }))
        case .fields: try output.write(printer.header(header))
        case .json: try output.write("{\"header\":\(json(header))")
        case .simple, .table: break
        }
    }

    private mutating func add(_ pair: Mvccpb_KeyValue) throws {
        if request.countOnly { return }
        if request.limit > 0, shown == request.limit { return ending.more = true }
        shown += 1
        if call.bool("raw") {
            guard shown == 1 else { throw CommandExit(ExitCode.error, "--raw prints one value, but several keys are selected") }
            return rawValue = Bytes(pair.value)
        }
        let decoded = call.bool("decode") ? DecodedValue(Bytes(pair.value), showsSecrets: call.bool("show-secrets")) : nil
        switch printer.format {
        // Messages that follow each other read as one.
        case .protobuf: return try output.write(bytes: printer.get(.with { $0.kvs = [pair] }))
        case .fields: return try output.write(printer.fields("", pair))
        case .simple where decoded == nil && !isForTerminal: return try output.write(bytes: printer.pair(pair))
        case .json where shown == 1: try output.write(",\"kvs\":[")
        default: break
        }
        let key = output.name(Bytes(pair.key))
        func lines() -> [String] { decoded?.lines ?? (printer.isHex ? [printer.quoted(pair.value)] : Bytes(pair.value).lines) }
        try output.add(
            simple: ((printer.valueOnly ? [] : [key]) + lines()).joined(separator: "\n") + "\n", rows: DataOutput.rows([key], lines()),
            json: Self.object(pair, decoded))
    }

    private static func object(_ pair: consuming Mvccpb_KeyValue, _ decoded: DecodedValue?) throws -> String {
        guard let decoded else { return try json(pair) }
        pair.value = Data()
        return try json(pair).dropLast() + ",\"decoded\":\(decoded.tree.line)}"
    }

    /// An empty output with exit code 0 would pass for an empty value.
    private func printRaw() throws {
        guard let rawValue else { throw CommandExit(ExitCode.error, "--raw prints one value, but there is no such key") }
        if isForTerminal, rawValue.text(allowing: ["\n", "\t"]) == nil {
            throw CommandExit(ExitCode.error, "the value has control characters. Send the output to a file or a pipe, or use --decode")
        }
        try output.write(bytes: rawValue.array)
    }
}
