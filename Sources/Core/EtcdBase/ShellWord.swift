// Quotes paths and names in the commands that the tools print, because people paste them into a shell.

extension String {
    /// The text as one word of a shell's command line.
    package var shellWord: String {
        let isPlain = unicodeScalars.allSatisfy { scalar in
            switch scalar {
            case "a"..."z", "A"..."Z", "0"..."9", ".", "_", "-", "/", ":", ",": true
            default: false
            }
        }
        if isPlain, !isEmpty { return self }
        // A quote and a combining mark after it are one `Character`, but a shell sees the quote. So this compares scalars.
        return "'" + unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }
}
