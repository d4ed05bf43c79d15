// String functions that are missing in Swift's standard library.

import EtcdBase

extension String {
    /// The text with each `character` replaced.
    func replacing(_ character: Character, with replacement: Character) -> String {
        String(map { $0 == character ? replacement : $0 })
    }

    /// The items of a list with commas, without the blanks around them, and without empty ones.
    var listItems: [String] { split(separator: ",").map(\.trimmingWhiteSpace).filter { !$0.isEmpty } }
}
