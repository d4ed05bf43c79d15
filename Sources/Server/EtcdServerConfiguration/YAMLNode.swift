// A YAML document as a tree of nodes, read with libyaml. The types of its scalars are not determined yet; `YAMLValue` does
// that.

import CEtcdYAML

indirect enum YAMLNode {
    /// - isText: true if quotes, a block indicator or a tag make it a string, even if it looks like a number.
    case scalar(String, isText: Bool)
    case sequence([YAMLNode])
    /// - line: that of the key, counted from 1.
    case mapping([(key: YAMLNode, value: YAMLNode, line: Int)])

    /// The document of a text in UTF-8; nil if there is none.
    /// - Throws: ``YAMLProblem`` if the text is not valid YAML, or goes on after its document.
    static func document(_ text: [UInt8]) throws(YAMLProblem) -> YAMLNode? {
        let reader = try YAMLReader(text)
        return try reader.document()
    }
}

/// libyaml's parser, and the nodes that had an anchor.
private final class YAMLReader {
    private let parser: UnsafeMutablePointer<yaml_parser_t>
    private let text: UnsafeMutablePointer<UInt8>
    private var event = yaml_event_t()
    private var anchors: [String: YAMLNode] = [:]

    init(_ bytes: [UInt8]) throws(YAMLProblem) {
        parser = .allocate(capacity: 1)
        parser.initialize(to: yaml_parser_t())
        text = .allocate(capacity: max(1, bytes.count))
        text.initialize(from: bytes, count: bytes.count)
        guard yaml_parser_initialize(parser) == 1 else { throw YAMLProblem(sentence: "out of memory") }
        yaml_parser_set_encoding(parser, YAML_UTF8_ENCODING)
        yaml_parser_set_input_string(parser, text, bytes.count)
    }

    deinit {
        yaml_event_delete(&event)
        yaml_parser_delete(parser)
        parser.deallocate()
        text.deallocate()
    }

    /// Reads the first document. Go ignores the rest of the text, so that a member can start without most of its settings.
    func document() throws(YAMLProblem) -> YAMLNode? {
        try advance()  // past the stream's start
        try advance()
        if event.type == YAML_STREAM_END_EVENT { return nil }
        try advance()  // past the document's start
        let root = try node()
        try checkRest()
        return root
    }

    /// Throws unless only comments and empty documents follow.
    private func checkRest() throws(YAMLProblem) {
        while event.type != YAML_STREAM_END_EVENT {
            do throws(YAMLProblem) { try advance() } catch {
                let cause = "the document has ended before this text; check the indentation here and in the first line"
                throw YAMLProblem(sentence: cause, line: Int(parser.pointee.problem_mark.line) + 1)
            }
            switch event.type {
            case YAML_DOCUMENT_START_EVENT, YAML_DOCUMENT_END_EVENT, YAML_STREAM_END_EVENT: continue
            case YAML_SCALAR_EVENT where event.data.scalar.length == 0: continue
            default: throw YAMLProblem(sentence: "a second document would be ignored; remove the --- before it", line: line)
            }
        }
    }

    /// The line of the current event, counted from 1.
    private var line: Int { Int(event.start_mark.line) + 1 }

    private func advance() throws(YAMLProblem) {
        yaml_event_delete(&event)
        guard yaml_parser_parse(parser, &event) == 1 else {
            let words = parser.pointee.problem.map { String(cString: $0) } ?? "out of memory"
            throw YAMLProblem(sentence: position + words)
        }
    }

    /// The position of an error as go-yaml prints it: nothing for the first line, otherwise a line number that counts from
    /// zero, or from one for errors of the scanner.
    private var position: String {
        let (problem, context) = (parser.pointee.problem_mark.line, parser.pointee.context_mark.line)
        if problem != 0 { return "line \(parser.pointee.error == YAML_SCANNER_ERROR ? problem + 1 : problem): " }
        return context != 0 ? "line \(context): " : ""
    }

    /// Reads the node that begins with the current event. Afterwards the current event is the node's last one.
    private func node() throws(YAMLProblem) -> YAMLNode {
        switch event.type {
        case YAML_ALIAS_EVENT:
            let name = string(event.data.alias.anchor) ?? ""
            guard let node = anchors[name] else {
                // The name is left out, because it may be a password.
                throw YAMLProblem(sentence: "unknown anchor referenced; put a text that begins with * into quotes", line: line)
            }
            return node
        case YAML_SCALAR_EVENT:
            let scalar = event.data.scalar
            let content = UnsafeBufferPointer(start: scalar.value, count: Int(scalar.length))
            let isPlain = scalar.style == YAML_PLAIN_SCALAR_STYLE || scalar.style == YAML_ANY_SCALAR_STYLE
            let tag = string(scalar.tag)
            let node = YAMLNode.scalar(
                String(decoding: content, as: UTF8.self), isText: !isPlain || tag == "!" || tag == YAML_STR_TAG)
            if let anchor = string(scalar.anchor) { anchors[anchor] = node }
            return node
        case YAML_SEQUENCE_START_EVENT:
            let anchor = string(event.data.sequence_start.anchor)
            var elements: [YAMLNode] = []
            try advance()
            while event.type != YAML_SEQUENCE_END_EVENT {
                elements.append(try node())
                try advance()
            }
            let node = YAMLNode.sequence(elements)
            if let anchor { anchors[anchor] = node }
            return node
        case YAML_MAPPING_START_EVENT:
            let anchor = string(event.data.mapping_start.anchor)
            let node = try mapping()
            if let anchor { anchors[anchor] = node }
            return node
        default:
            throw YAMLProblem(sentence: "did not find expected node content")
        }
    }

    private func mapping() throws(YAMLProblem) -> YAMLNode {
        var members: [(key: YAMLNode, value: YAMLNode, line: Int)] = []
        try advance()
        while event.type != YAML_MAPPING_END_EVENT {
            let keyLine = line
            let key = try node()
            try advance()
            members.append((key, try node(), keyLine))
            try advance()
        }
        return .mapping(members)
    }

    private func string(_ bytes: UnsafePointer<yaml_char_t>?) -> String? { bytes.map { String(cString: $0) } }
}
