// The flags that say how a bucket is reached and written. Members and tools have the same.

import EtcdBase

package struct BucketAccess: Sendable, Equatable {
    package struct TextFlag: Sendable {
        package let name: String
        package let value: any WritableKeyPath<BucketAccess, String> & Sendable
        package let usage: String
    }

    package static let readingFlags: [TextFlag] = [
        TextFlag(name: "backup-proxy", value: \.proxy, usage: "HTTP proxy for the bucket and for STS, as http://HOST:PORT"),
        TextFlag(name: "backup-proxy-auth-file", value: \.proxyAuthFile, usage: "File with USER:PASSWORD for --backup-proxy"),
    ]
    package static let writingFlags: [TextFlag] = [
        TextFlag(name: "backup-sse", value: \.encryption, usage: "Server-side encryption of new objects: AES256, aws:kms or aws:kms:dsse"),
        TextFlag(name: "backup-sse-kms-key-id", value: \.kmsKey, usage: "ID, alias or ARN of the key for --backup-sse=aws:kms"),
    ]

    /// Whether the machine's metadata service may be asked for credentials.
    package var usesInstanceRole: Bool = false
    package var proxy: String = ""
    package var proxyAuthFile: String = ""
    package var encryption: String = ""
    package var kmsKey: String = ""

    package init() {}

    /// - Parameter text: returns the value of a flag.
    package init(usesInstanceRole: Bool, _ flags: [TextFlag], text: (String) -> String) {
        self.usesInstanceRole = usesInstanceRole
        for flag in flags { self[keyPath: flag.value] = text(flag.name) }
    }

    /// Those of the flags that are set.
    package func values(of flags: [TextFlag]) -> [(name: String, text: String)] {
        flags.map { (name: $0.name, text: self[keyPath: $0.value]) }.filter { !$0.text.isEmpty }
    }

    /// Nil if the flags are valid. It leaves the values out, which can have a password.
    package var problem: String? {
        if proxy.contains("@") { return "--backup-proxy takes no password: put USER:PASSWORD into --backup-proxy-auth-file" }
        if !proxy.isEmpty, !hasValidProxy { return "--backup-proxy must look like http://HOST:PORT, also for a bucket with https" }
        if proxy.isEmpty, !proxyAuthFile.isEmpty { return "--backup-proxy-auth-file requires --backup-proxy" }
        if !["", "AES256", "aws:kms", "aws:kms:dsse"].contains(encryption) {
            return "--backup-sse must be AES256, aws:kms or aws:kms:dsse"
        }
        if !kmsKey.isEmpty, !encryption.hasPrefix("aws:kms") { return "--backup-sse-kms-key-id requires --backup-sse=aws:kms" }
        return kmsKey.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } ? nil : "--backup-sse-kms-key-id has a blank or an unusual character"
    }

    private var hasValidProxy: Bool {
        let scheme = "http://"
        let authority = proxy.dropFirst(scheme.count).dropLast(proxy.hasSuffix("/") ? 1 : 0)
        guard proxy.lowercased().hasPrefix(scheme), let split = HostPort(authority), !split.host.isEmpty else { return false }
        return split.port != nil && authority.allSatisfy { $0.isLetter || $0.isNumber || ".-_:[]".contains($0) }
    }
}
