// One flag of a command: its names, the kind of its value, its default, and how a value is checked.

import EtcdGoCompatibility

/// A flag as a command declares it.
package struct Flag: Sendable {
    package enum Kind: Sendable {
        case bool, string, int, uint, duration, stringList
        /// Each use of the flag adds one value, in which a comma is text.
        case stringArray
    }

    package let name: String
    package let short: Character?
    package let kind: Kind
    package let defaultText: String
    package let usage: String
    package let isHidden: Bool
    /// The possible values if there are few, for shell completion.
    package let choices: [String]
    /// For a switch that says how to read the command's argument: whether `--name=X` stands for `--name X`.
    package let takesArgument: Bool

    package init(
        _ name: String,
        _ short: Character? = nil,
        _ kind: Kind,
        _ defaultText: String = "",
        _ usage: String,
        hidden: Bool = false,
        choices: [String] = [],
        takesArgument: Bool = false
    ) {
        self.name = name
        self.short = short
        self.kind = kind
        self.defaultText = kind == .bool && defaultText.isEmpty ? "false" : defaultText
        self.usage = usage
        self.isHidden = hidden
        self.choices = choices
        self.takesArgument = takesArgument
    }

    /// The type of the value as help texts show it; empty for booleans.
    var typeWord: String {
        switch kind {
        case .bool: ""
        case .string, .stringArray: "string"
        case .int: "int"
        case .uint: "uint"
        case .duration: "duration"
        case .stringList: "strings"
        }
    }

    /// Whether the default is false, zero or empty. Help texts omit such a default.
    var hasZeroDefault: Bool {
        switch kind {
        case .bool: defaultText == "false"
        case .string: defaultText.isEmpty
        case .int, .uint: defaultText == "0" || defaultText.isEmpty
        case .duration: defaultText == "0s" || defaultText.isEmpty
        case .stringList, .stringArray: defaultText.isEmpty
        }
    }

    /// The error message for an invalid value; nil if the value is valid.
    package func problem(with text: String) -> String? {
        switch kind {
        case .string, .stringList, .stringArray: return nil
        case .bool:
            return GoNumber.bool(text) == nil ? "strconv.ParseBool: parsing \"\(text)\": invalid syntax" : nil
        case .int:
            do { _ = try GoNumber.int(text, base: 0) } catch { return error.description }
        case .uint:
            do { _ = try GoNumber.unsigned(text, base: 0) } catch { return error.description }
        case .duration:
            do { _ = try GoDuration(parsing: text) } catch { return error.description }
        }
        return nil
    }
}
