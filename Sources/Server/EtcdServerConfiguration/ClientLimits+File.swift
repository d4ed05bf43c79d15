// The file of `--client-limits`: a list of rules in YAML or JSON.
//
//     - user: kube-apiserver*
//       weight: 10
//     - address: 10.0.1.*
//       requests-per-second: 100

package import EtcdBase
import EtcdGoCompatibility

extension ClientLimits {
    /// The reason why a file cannot be used.
    package struct Problem: Error, Equatable {
        package let sentence: String
    }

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
            throw Problem(sentence: error.sentence)
        }
        switch document {
        case .null: if !mayBeEmpty { throw Problem(sentence: "the file is empty; write [] into it to remove all limits") }
        case .array(let values): for (index, value) in values.enumerated() { rules.append(try Self.rule(value, number: index + 1)) }
        default: throw Problem(sentence: "the file must be a list of rules")
        }
    }

    private static func rule(_ value: YAMLValue, number: Int) throws(Problem) -> Rule {
        guard case .object(let members) = value else { throw Problem(sentence: "rule \(number) must have keys and values") }
        var rule = Rule()
        for (key, value) in members {
            switch key {
            case "user": rule.user = try text(value, key, number)
            case "address": rule.address = try text(value, key, number)
            case "weight": rule.weight = try count(value, key, number, 1...1000)
            case "requests-per-second": rule.requestsPerSecond = try count(value, key, number, 1...1_000_000_000)
            case "megabytes-per-second": rule.bytesPerSecond = try 1_000_000 * count(value, key, number, 1...1_000_000)
            case "watches": rule.watches = try count(value, key, number)
            case "leases": rule.leases = try count(value, key, number)
            case "connections": rule.connections = try count(value, key, number)
            default: throw Problem(sentence: "rule \(number) has the unknown key \(goQuoted(key))")
            }
        }
        return rule
    }

    private static func text(_ value: YAMLValue, _ key: String, _ number: Int) throws(Problem) -> String {
        switch value {
        case .string(let text), .number(let text): return text
        default: throw Problem(sentence: "\(key) of rule \(number) must be a text")
        }
    }

    private static func count(
        _ value: YAMLValue, _ key: String, _ number: Int, _ range: ClosedRange<Int> = 0...1_000_000_000
    ) throws(Problem) -> Int {
        guard case .number(let text) = value, let count = Int(text), range.contains(count) else {
            throw Problem(sentence: "\(key) of rule \(number) must be a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return count
    }
}
