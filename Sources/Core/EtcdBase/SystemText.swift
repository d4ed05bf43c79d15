// The system's texts for its error numbers.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#else
import Darwin
#endif

/// With a small first letter, as Go prints it, unless it begins with an abbreviation.
package func systemText(_ number: Int32) -> String {
    // The text is terminated, and is copied before this thread can call `strerror` again.
    guard let text = strerror(number).map({ String(cString: $0) }) else { return "errno \(number)" }
    return text.dropFirst().first?.isUppercase == true ? text : text.prefix(1).lowercased() + text.dropFirst()
}
