// Reads the file of `--initial-root-password-file`, as editors, shells and Kubernetes write it.

package enum RootPassword {
    /// bcrypt takes no more.
    private static let bytesMax: Int = 72

    /// Blanks belong to the password. The ends of lines after it do not.
    package static func read(_ path: String, readFile: (String) throws -> [UInt8]) throws(ConfigurationError) -> String {
        func problem(_ cause: String) -> ConfigurationError {
            ConfigurationError("--initial-root-password-file=\(path) cannot be used: \(cause)")
        }
        var text: [UInt8]
        do {
            text = try TextEncoding.utf8(readFile(path))
        } catch {
            throw problem((error as? YAMLProblem)?.sentence ?? "\(error)")
        }
        let lineEnds: [UInt8] = Array("\r\n".utf8)
        while let last = text.last, lineEnds.contains(last) { text.removeLast() }
        if text.isEmpty { throw problem("it is empty") }
        if text.contains(where: lineEnds.contains) { throw problem("it has more than one line") }
        if text.count > bytesMax { throw problem("the password has more than \(bytesMax) bytes") }
        return String(decoding: text, as: UTF8.self)
    }
}
