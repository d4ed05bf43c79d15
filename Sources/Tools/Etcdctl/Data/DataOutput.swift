// What the commands that go through keys share: their output, their progress and their errors.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMessages
import EtcdRestore
import FoundationEssentials

final class DataOutput {
    static let decodeFlags: [Flag] = [
        Flag("decode", nil, .bool, "", "show the values of Kubernetes as text, and JSON indented"),
        Flag("show-secrets", nil, .bool, "", "also show the data of Kubernetes' Secrets"),
    ]
    /// The flags that `open` reads.
    static let sourceFlags: [Flag] = KeySelection.flags + KeySource.flags + [KeyRequests.consistencyFlag, RescueWarnings.flag]
    private static let bufferBytes: Int = 64 << 10

    let printer: Printer
    /// Counts the keys that were read.
    let progress: Progress = Progress()
    /// Set if the keys come from a damaged file.
    private(set) var doubts: RescueDoubts?
    private var line: ProgressLine?
    private var buffer: [UInt8] = []
    private var rows: [[String]] = []
    private var hasItems: Bool = false
    private var namesFile: Bool = false

    private init(_ printer: Printer) { self.printer = printer }

    static func run(_ call: Invocation, formats: [Printer.Format] = [.simple, .table, .json], _ body: (DataOutput) async throws -> Void)
        async throws
    {
        let output = DataOutput(try Context.printer(call))
        guard formats.contains(output.printer.format) else { throw output.printer.unsupported() }
        Terminal.reserveOutputForData()
        defer { output.end() }
        do {
            try await body(output)
        } catch let error as ClientError where error.matches(.permissionDenied) {
            throw failed(error).wrapped { "\($0). The user must be allowed to read all keys, or those of the prefix" }
        } catch let error as ClientError where error.matches(.compacted) {
            throw failed(error).wrapped { "\($0) while it was read. Repeat the command, or read a file of \"etcdctl snapshot save\"" }
        } catch {
            throw failed(error)
        }
        if output.doubts != nil { throw CommandExit(ExitCode.io, "the source is damaged, so this output may be incomplete") }
    }

    /// Opens `--from` for a command whose arguments are prefixes.
    func open(_ call: Invocation) async throws -> (StoreState, KeySelection) {
        let selection = try KeySelection(call, arguments: call.arguments)
        namesFile = call.arguments.contains { (try? POSIXFileSystem().status($0))?.isDirectory == false }
        _ = try KeyRequests.isSerializable(call)
        if call.changed.contains("from") { try call.refuse([KeyRequests.consistencyFlag.name], "is for a cluster, and not for --from") }
        return (try await open(selection, call), selection)
    }

    /// Opens `--from` or the cluster, and warns of what the output will lack.
    func open(_ selection: KeySelection, _ call: Invocation) async throws -> StoreState {
        let state = try await KeySource(call).open(selection)
        doubts = (state.reader as? OfflineStore)?.doubts
        if let doubts {
            let uncertain = RescueWarnings.text(ofUncertain: doubts.uncertainKeys.filter(selection.contains))
            for text in RescueWarnings(doubts).texts + [uncertain].compactMap(\.self) { Terminal.error("Warning: \(text)\n") }
        }
        try await warnOfUnselectedObjects(in: [state], selection)
        begin()
        return state
    }

    func warnOfUnselectedObjects(in states: [StoreState], _ selection: KeySelection) async throws {
        var warnings: Set<String> = []
        for state in states { warnings.formUnion(try await UnselectedObjects(selection, in: state).warnings) }
        for warning in warnings.sorted() { Terminal.error("Warning: \(warning)\n") }
    }

    /// Shows the progress from now on.
    func begin() { line = ProgressLine { [progress] in "reading keys: \(progress.amount) so far" } }

    /// Prints all that is left, so that a message can follow.
    func end() {
        line?.end()
        Terminal.out(bytes: exchange(&buffer, with: []))
    }

    /// Ends the output. A mistyped prefix must not pass for an empty or an unchanged one.
    func noteIfEmpty() {
        end()
        if progress.amount == 0 {
            Terminal.error("No key is selected." + (namesFile ? " The argument is a prefix: --from reads a file.\n" : "\n"))
        }
    }

    func write(_ text: String) throws { try write(bytes: Array(text.utf8)) }

    func write(bytes: [UInt8]) throws {
        buffer += bytes
        guard buffer.count >= Self.bufferBytes else { return }
        if Terminal.isOutputTerminal { line?.end() }
        Terminal.out(bytes: exchange(&buffer, with: []))
        try Terminal.checkOutput()
    }

    func name(_ key: Bytes) -> String { printer.isHex ? printer.quoted(key.data) : key.printable }

    /// Adds an item of a list, in the form for the output format.
    func add(simple: @autoclosure () -> String, rows: @autoclosure () -> [[String]], json: @autoclosure () throws -> String) throws {
        switch printer.format {
        case .json: try write((hasItems ? "," : "") + json())
        case .table: self.rows += rows()
        default: try write(simple())
        }
        hasItems = true
    }

    /// Ends a list.
    func finish(header: [String], json: String) throws {
        if printer.format == .json { try write(json + "\n") }
        if printer.format == .table { try write(Self.table(header, rows)) }
    }

    /// One long value must not make all rows as long.
    static func table(_ header: [String], _ rows: [[String]]) -> String { TextTable.drawing(header, rows, alignsLeft: true, widthMax: 120) }

    /// The rows of a table for cells whose last one has several lines.
    static func rows(_ cells: [String], _ lines: [String]) -> [[String]] {
        [cells + [lines.first ?? ""]] + lines.dropFirst().map { line in cells.map { _ in "" } + [line] }
    }
}
