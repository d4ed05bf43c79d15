// The system's texts for its error numbers, in lower case as Go prints them.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

func systemText(_ number: CInt) -> String {
    guard let text = strerror(number) else { return "errno \(number)" }
    return String(cString: text).lowercased()
}
