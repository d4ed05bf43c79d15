// bbolt surgery …: repairs of a damaged file, always on a copy.

import EtcdBBolt
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdRestore

enum SurgeryCommands {
    static let command: Command = {
        var command = Command("surgery", "<subcommand>", "surgery related commands")
        var freelist = Command("freelist", "<subcommand>", "freelist related surgery commands")
        freelist.commands = [abandon, rebuild]
        var meta = Command("meta", "<subcommand>", "meta page related surgery commands")
        meta.commands = [update, validate]
        command.commands = [clearPage, clearElements, copyPage, freelist, meta, revert]
        return command
    }()

    private static let output = Flag("output", nil, .string, "", "path to the repaired copy of the file")

    private static let revert = Command(
        "revert-meta-page",
        "<bbolt-file>",
        "Revert the meta page to revert the changes performed by the latest transaction",
        flags: [output]
    ) { call in
        let copy = try copy(call, "revert-meta-page")
        try repairing("revert-meta-page") { () throws(BBoltError) in _ = try Surgery.revertMeta(copy, fileSystem: call.disk)
        }
        Terminal.out("The meta page is reverted.\n")
    }

    private static let abandon = Command(
        "abandon",
        "<bbolt-file>",
        "Abandon the freelist from both meta pages",
        flags: [output]
    ) { call in
        let copy = try copy(call, "freelist abandon")
        try repairing("abandon-freelist") { () throws(BBoltError) in try Surgery.abandonFreelist(copy, fileSystem: call.disk)
        }
        Terminal.out(
            "The freelist was abandoned in both meta pages.\nIt may cause some delay on next startup because bbolt needs to "
                + "scan the whole db to reconstruct the free list.\n"
        )
    }

    private static let rebuild = Command("rebuild", "<bbolt-file>", "Rebuild the freelist", flags: [output]) { call in
        try exactly(1, call)
        try BBoltCommands.requireSource(call.arguments[0])
        let hasFreelist = try exitOnError {
            try SharedDatabase(call.arguments[0], call).database.beginRead().storesFreelist
        }
        if hasFreelist {
            throw failure(
                "the file already has freelist, please consider to abandon the freelist to forcibly rebuild it"
            )
        }
        let copy = try copy(call, "freelist rebuild")
        try repairing("[freelist rebuild] open db file failed", isCommand: false) { () throws(BBoltError) in
            try Surgery.rebuildFreelist(copy, fileSystem: call.disk)
        }
        Terminal.out("The freelist was successfully rebuilt.\n")
    }

    private static let abandonAdvice = "Please consider executing `etcdutl bbolt surgery freelist abandon ...`\n"

    private static let copyPage = Command(
        "copy-page",
        "<bbolt-file>",
        "Copy page from the source page Id to the destination page Id",
        flags: [
            output, Flag("from-page", nil, .uint, "0", "source page Id"),
            Flag("to-page", nil, .uint, "0", "destination page Id"),
        ]
    ) { call in
        try exactly(1, call)
        try require(["output", "from-page", "to-page"], call)
        let (source, target) = (call.unsigned("from-page"), call.unsigned("to-page"))
        if source == target { throw failure("'--from-page' and '--to-page' have the same value: \(source)") }
        let copy = try copy(call, "copy-page")
        var hasFreelist = false
        try repairing("copy-page") { () throws(BBoltError) in
            hasFreelist = try Surgery.copyPage(copy, from: source, to: target, fileSystem: call.disk)
        }
        if hasFreelist { Terminal.out("WARNING: the free list might have changed.\n" + abandonAdvice) }
        Terminal.out("The page \(source) was successfully copied to page \(target)\n")
    }

    private static let pageID = Flag("pageId", nil, .uint, "0", "page Id")

    private static let clearPage = Command(
        "clear-page",
        "<bbolt-file>",
        "Clears all elements from the given page, which can be a branch or leaf page",
        flags: [output, pageID]
    ) { call in
        try exactly(1, call)
        try require(["output", "pageId"], call)
        let page = try pageToClear(call)
        try clear(call, "clear-page", page, from: 0, to: nil)
        Terminal.out("The page (\(page)) was cleared\n")
    }

    private static let clearElements = Command(
        "clear-page-elements",
        "<bbolt-file>",
        "Clears elements from the given page, which can be a branch or leaf page",
        flags: [
            output, pageID, Flag("from-index", nil, .int, "0", "start element index (included) to clear, starting from 0"),
            Flag(
                "to-index", nil, .int, "0",
                "end element index (excluded) to clear, starting from 0, -1 means to the end of page"),
        ]
    ) { call in
        try exactly(1, call)
        try require(["output", "pageId", "from-index", "to-index"], call)
        let page = try pageToClear(call)
        let (start, end) = (Int(call.int("from-index")), Int(call.int("to-index")))
        try clear(call, "clear-page-element", page, from: start, to: end == -1 ? nil : end)
        Terminal.out("All elements in [\(start), \(end)) in page \(page) were cleared\n")
    }

    private static func pageToClear(_ call: Invocation) throws(CommandExit) -> UInt64 {
        let page = call.unsigned("pageId")
        if page < 2 { throw failure("the pageId must be at least 2, but got \(page)") }
        return page
    }

    private static func clear(
        _ call: Invocation, _ name: String, _ page: UInt64, from start: Int, to end: Int?
    ) throws(CommandExit) {
        let copy = try copy(call, name)
        var losesPages = false
        try repairing(name) { () throws(BBoltError) in
            losesPages = try Surgery.clearElements(copy, page: page, from: start, to: end, fileSystem: call.disk)
        }
        guard losesPages else { return }
        Terminal.out(
            "WARNING: The clearing has abandoned some pages that are not yet referenced from free list.\n" + abandonAdvice)
    }

    private static let update = Command(
        "update",
        "<bbolt-file>",
        "Update fields in meta pages",
        flags: [
            output,
            Flag(
                "fields", nil, .stringList, "",
                "comma separated list of fields (supported fields: pageSize, root, freelist and pgid) to be updated, and each "
                    + "item is a colon-separated key-value pair"),
            Flag("meta-page", nil, .uint, "0", "the meta page ID to operate on, valid values are 0 and 1"),
        ]
    ) { call in
        try exactly(1, call)
        try require(["output"], call)
        let position = call.unsigned("meta-page")
        if position > 1 { throw failure("invalid meta page id: \(position)") }
        let changes = try metaChanges(call.list("fields"))
        let copy = try copy(call, "meta update")
        let result: (isChanged: Bool, pageSize: UInt32, firstPageSize: UInt32)
        do throws(BBoltError) {
            result = try Surgery.updateMeta(copy, position: position, changes, fileSystem: call.disk)
        } catch {
            throw failure("[meta update] meta page \(position) failed: \(PageCommands.reason(error))")
        }
        if position == 1, result.pageSize != result.firstPageSize {
            Terminal.out(
                "WARNING: The page size (\(result.firstPageSize)) in the first meta page doesn't match the second meta page "
                    + "(\(result.pageSize))\n")
        }
        Terminal.out(result.isChanged ? "The meta page \(position) has been updated!\n" : "Nothing changed!\n")
    }

    private static func metaChanges(_ fields: [String]) throws(CommandExit) -> MetaChanges {
        var changes = MetaChanges()
        for field in fields {
            let parts = field.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2 else { throw failure("invalid key-value pair: \(field)") }
            guard ["pageSize", "root", "freelist", "pgid"].contains(parts[0]) else {
                throw failure("field \(parts[0].quoted) isn't allowed to be updated")
            }
            guard let value = try? GoNumber.unsigned(parts[1]) else {
                throw failure("invalid value \(parts[1].quoted) for field \(parts[0].quoted)")
            }
            switch parts[0] {
            case "pageSize": changes.pageSize = UInt32(truncatingIfNeeded: value)
            case "root": changes.root = value
            case "freelist": changes.freelist = value
            default: changes.highWater = value
            }
        }
        return changes
    }

    private static let validate = Command("validate", "<bbolt-file>", "Validate both meta pages") { call in
        try exactly(1, call)
        try BBoltCommands.requireSource(call.arguments[0])
        try exitOnError {
            let file = try PageInspection(call.arguments[0], fileSystem: call.disk)
            defer { file.close() }
            for position: UInt64 in 0...1 {
                if let problem = try file.problem(ofMeta: position) {
                    Terminal.out("WARNING: The meta page \(position) isn't valid: \(problem)!\n")
                } else {
                    Terminal.out("The meta page \(position) is valid!\n")
                }
            }
        }
    }

    // MARK: Shared

    /// Copies the database file to the path in `--output`. Repairs change only this copy.
    private static func copy(_ call: Invocation, _ name: String) throws(CommandExit) -> String {
        try exactly(1, call)
        try require(["output"], call)
        let output = call.string("output")
        if output.isEmpty {
            throw failure("output database path wasn't given, specify output database file path with --output option")
        }
        let source = call.arguments[0]
        try BBoltCommands.requireSource(source)
        if call.disk.isSameFile(source, output) { throw failure("--output must not be the file itself") }
        if (try? call.disk.exists(output)) == true {
            throw failure("[\(name)] copy file failed: output file \(output.quoted) already exists")
        }
        do throws(FileError) {
            try copyFile(source, to: output)
        } catch {
            throw failure("[\(name)] copy file failed: \(error)")
        }
        return output
    }

    private static let pieceBytes = 1 << 20

    static func copyFile(_ source: String, to target: String) throws(FileError) {
        let input = try POSIXFileSystem().open(source, .read)
        defer { input.close() }
        let output = try POSIXFileSystem().open(target, .createNew)
        defer { output.close() }
        var offset: UInt64 = 0
        while true {
            let piece = try input.read(count: pieceBytes, at: offset)
            if piece.isEmpty { break }
            try output.write(Bytes(piece), at: offset)
            offset += UInt64(piece.count)
        }
        try output.synchronizeData()
        try POSIXFileSystem().syncName(of: target)
    }

    private static func repairing(
        _ name: String,
        isCommand: Bool = true,
        _ body: () throws(BBoltError) -> Void
    ) throws(CommandExit) {
        do throws(BBoltError) {
            try body()
        } catch {
            throw failure("\(name)\(isCommand ? " command failed" : ""): \(PageCommands.reason(error))")
        }
    }
}
