// The file of `--client-limits`: a list of rules in YAML or JSON.
//
//     - user: kube-apiserver*
//       weight: 10
//     - address: [10.0.1.*, 10.8.0.0/14]
//       requests-per-second: 100

package import EtcdBase
import EtcdGoCompatibility

extension ClientLimits {
    /// The reason why a file cannot be used.
    package struct Problem: Error, Equatable {
        package let sentence: String
    }

    /// A rule with lists stands for one rule for each pair of a user and an address, so that a short file could fill the memory.
    private static let rulesMax = 100_000
    /// A rule is compared with so many of the first rules to find out whether they hide it. Comparing all pairs would take too long.
    private static let comparedRulesMax = 256

    /// - Parameters:
    ///   - mayBeEmpty: whether a file without a list means that there are no limits.
    ///   - readFile: returns the content of a file.
    package init(path: String, mayBeEmpty: Bool = true, readFile: (String) throws -> [UInt8]) throws(Problem) {
        let content: [UInt8]
        do {
            content = try readFile(path)
        } catch {
            throw Problem(sentence: String(describing: error))
        }
        try self.init(parsing: content, mayBeEmpty: mayBeEmpty)
    }

    package init(parsing content: [UInt8], mayBeEmpty: Bool = true) throws(Problem) {
        self.init()
        let document: YAMLValue
        do throws(YAMLProblem) {
            document = try YAMLValue(parsing: content)
        } catch {
            throw Problem(error.sentence, line: error.line)
        }
        switch document {
        case .null: if !mayBeEmpty { throw Problem(sentence: "the file is empty; write [] into it to remove all limits") }
        case .array(let values): for (index, value) in values.enumerated() { try add(value, number: index + 1) }
        default: throw Problem(sentence: "the file must be a list of rules")
        }
    }

    private mutating func add(_ value: YAMLValue, number: Int) throws(Problem) {
        guard case .object(let members) = value else { throw Problem(sentence: "rule \(number) must have keys and values") }
        var rule = Rule()
        var (users, addresses) = ([rule.user], [rule.address])
        for member in members {
            if let first = member.replacedLine {
                let cause = "rule \(number) has \(goQuoted(member.key)) in line \(first) already; a new rule begins with \"- \""
                throw Problem(cause, line: member.line)
            }
            switch member.key {
            case "user": users = try Self.texts(member, number).flatMap(Self.users)
            case "address": addresses = try Self.addresses(member, number)
            case "weight": rule.weight = try Self.count(member, number, 1...1000)
            case "requests-per-second": rule.requestsPerSecond = try Self.count(member, number, 1...1_000_000_000)
            case "megabytes-per-second": rule.bytesPerSecond = try 1_000_000 * Self.count(member, number, 1...1_000_000)
            case "watches": rule.watches = try Self.count(member, number)
            case "leases": rule.leases = try Self.count(member, number)
            case "connections": rule.connections = try Self.count(member, number)
            default: throw Problem("rule \(number) has the unknown key \(goQuoted(member.key))", line: member.line)
            }
        }
        let line = (members.first { !$0.isMerged } ?? members.first)?.line
        guard rules.count + users.count * addresses.count <= Self.rulesMax else {
            throw Problem("the rules have more than \(Self.rulesMax) pairs of a user and an address", line: line)
        }
        let earlier = rules.prefix(Self.comparedRulesMax)
        var isHidden = true
        for user in users {
            for address in addresses {
                (rule.user, rule.address) = (user, address)
                isHidden = isHidden && earlier.contains { $0.covers(rule) }
                rules.append(rule)
            }
        }
        if isHidden { throw Problem("rule \(number) can match nobody, because earlier rules match all of its clients", line: line) }
    }

    /// The texts of a value or of a list as they are written, so that `007` and `no` are names.
    private static func texts(_ member: YAMLMember, _ number: Int) throws(Problem) -> [String] {
        let nodes = if case .sequence(let several) = member.node { several } else { [member.node] }
        let texts = nodes.compactMap { node -> String? in
            if case .scalar(let text, let isText) = node, isText || !["", "~", "null"].contains(text) { text } else { nil }
        }
        if texts.isEmpty || texts.count < nodes.count {
            throw Problem("\(member.key) of rule \(number) must be a text or a list of texts", line: member.line)
        }
        // Word processors put these in place of quotes, and they would become a part of the name.
        if nodes.contains(where: { if case .scalar(let text, false) = $0 { "“”„‘’«»".contains(text.first ?? " ") } else { false } }) {
            throw Problem("\(member.key) of rule \(number) has typographic quotes; write plain ones", line: member.line)
        }
        return texts
    }

    /// A text with commas is a list, or the name in a certificate, such as "Example, Inc.". It matches as both.
    private static func users(_ text: String) -> [String] {
        guard text.contains(",") else { return [text] }
        let names = text.split(separator: ",").map { $0.split(separator: " ").joined(separator: " ") }
        return [text] + names.filter { !$0.isEmpty && $0 != "*" }
    }

    private static func addresses(_ member: YAMLMember, _ number: Int) throws(Problem) -> [String] {
        var patterns: [String] = []
        for text in try texts(member, number) {
            let words = text.hasPrefix("/") ? [text] : text.split { $0 == "," || $0 == ";" || $0.isWhitespace }.map { String($0) }
            for word in words.isEmpty ? [text] : words {
                guard let pattern = AddressPattern.normalized(word) else {
                    let cause =
                        "address \(goQuoted(word)) of rule \(number) can match nobody; write a client's IP address without a port, "
                        + "a network such as 10.0.0.0/8, or a pattern such as 10.0.1.*"
                    throw Problem(cause, line: member.line)
                }
                patterns.append(pattern)
            }
        }
        return patterns
    }

    private static func count(_ member: YAMLMember, _ number: Int, _ range: ClosedRange<Int> = 0...1_000_000_000) throws(Problem) -> Int {
        guard case .number(let text) = member.value, let count = Int(text), range.contains(count) else {
            let cause = "\(member.key) of rule \(number) must be a whole number from \(range.lowerBound) to \(range.upperBound)"
            throw Problem(cause, line: member.line)
        }
        // To YAML, `1.000` is 1, but many people mean a thousand.
        if case .scalar(let written, _) = member.node, written.hasSuffix(".000") {
            throw Problem("\(member.key) of rule \(number) is ambiguous; write \(written) without a point", line: member.line)
        }
        return count
    }
}

extension ClientLimits.Problem {
    fileprivate init(_ cause: String, line: Int?) { self.init(sentence: line.map { "line \($0): \(cause)" } ?? cause) }
}

extension ClientLimits.Rule {
    /// Whether this rule matches every client that the other one matches. False in doubt.
    fileprivate func covers(_ other: Self) -> Bool {
        // A `*` in the other's pattern is matched only by a `*`, so that pattern can stand for all of its clients.
        var (wide, sample) = (self, other.address)
        if let narrow = AddressPattern.network(other.address), address != "*" {
            guard let network = AddressPattern.network(address), network.bits <= narrow.bits else { return false }
            (wide.address, sample) = ("\(network.first)/\(network.bits)", narrow.first.description)
        }
        return ClientLimits([wide]).rule(for: CallerName(user: other.user, address: sample)) != nil
    }
}
