import Foundation
import Testing

@testable import EtcdTransportSecurity

@Suite struct FileStampTests {
    @Test("a file has a new stamp after `cp -p` has overwritten it with one of the same size and time")
    func overwritten() async throws {
        let folder = try TemporaryFolder()
        defer { folder.remove() }
        let path = try folder.write("cert.pem", "")
        var stamps: [FileStamp] = []
        for text in ["old", "new"] {
            // The clock of the file system advances in ticks.
            try await Task.sleep(for: .milliseconds(30))
            try text.write(toFile: path, atomically: false, encoding: .utf8)
            try FileManager.default.setAttributes([.modificationDate: Date(timeIntervalSince1970: 1)], ofItemAtPath: path)
            stamps.append(try #require(FileStamp(path: path)))
        }
        #expect(stamps[0] != stamps[1])
        #expect(stamps[1] == FileStamp(path: path))
    }
}
