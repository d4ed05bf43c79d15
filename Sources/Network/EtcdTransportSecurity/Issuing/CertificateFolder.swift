// The files that `etcdutl cert` and `etcd dev --tls` make:
//
//     authority/  ca.crt, ca.key, peer-ca.crt, peer-ca.key
//     MEMBER/     ca.crt, server.crt, server.key, peer-ca.crt, peer.crt, peer.key
//     USER/       ca.crt, client.crt, client.key
//
// There are two authorities, because the peer port accepts every certificate of its authority, and checks no permissions.

import EtcdBase
import EtcdCertificates
import EtcdFileIO
import EtcdGoCompatibility

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package struct CertificateFolder {
    /// What has happened to a file.
    package struct Change: Sendable {
        package enum Kind: String, Sendable { case created, replaced, kept }

        package let kind: Kind
        package let path: String
        /// The end of a new certificate, in seconds since 1970.
        package var notAfter: Int64?
    }

    private struct Content {
        let path: String
        let text: String
        var isKey = false
        var notAfter: Int64?
    }

    private let path: String
    private let now: Int64
    private let disk = POSIXFileSystem()

    /// - Parameter now: seconds since 1970.
    package init(_ path: String, now: Int64) {
        self.path = path
        self.now = now
    }

    package var authorityFolder: String { path + "/authority" }

    /// The default folder for the files of a member or a user.
    package func folder(of name: String) -> String { path + "/" + name }

    /// The flags with which a member uses the files in its folder.
    package static func memberFlags(folder: String) -> [(name: String, path: String?)] {
        [
            ("--cert-file", folder + "/server.crt"), ("--key-file", folder + "/server.key"), ("--trusted-ca-file", folder + "/ca.crt"),
            ("--client-cert-auth", nil), ("--peer-cert-file", folder + "/peer.crt"), ("--peer-key-file", folder + "/peer.key"),
            ("--peer-trusted-ca-file", folder + "/peer-ca.crt"), ("--peer-client-cert-auth", nil),
        ]
    }

    /// The variables with which `etcdctl` uses the files in a user's folder.
    package static func clientVariables(folder: String) -> [(name: String, path: String)] {
        [("ETCDCTL_CACERT", folder + "/ca.crt"), ("ETCDCTL_CERT", folder + "/client.crt"), ("ETCDCTL_KEY", folder + "/client.key")]
    }

    /// The hosts of a member's certificates: its name if that can be a host, the given ones, and loopback.
    package static func hosts(ofMember name: String, adding hosts: [CertificateHost]) -> [CertificateHost] {
        var seen: Set<CertificateHost> = []
        return ([try? CertificateHost(name)].compactMap(\.self) + hosts + CertificateHost.loopback).filter { seen.insert($0).inserted }
    }

    /// Those of `hosts` that the name constraints of an authority forbid.
    /// - Throws: if an authority cannot issue at all.
    package func forbidden(among hosts: [CertificateHost]) throws -> [CertificateHost] {
        let authorities: [CertificateAuthority] = [try authority("ca"), try authority("peer-ca")]
        func issue(_ hosts: [CertificateHost]) throws {
            for authority in authorities { _ = try authority.issue(name: "member", hosts: hosts, days: 1, now: now) }
        }
        try issue([])
        return hosts.filter { (try? issue([$0])) == nil }
    }

    /// Makes the authorities that are missing. An authority is never replaced, because all its certificates would become worthless.
    package func makeAuthorities(days: Int64) throws -> [Change] {
        var kept: [Change] = [], contents: [Content] = []
        for (file, name) in [("ca", "etcd client CA"), ("peer-ca", "etcd peer CA")] {
            let stem = "\(authorityFolder)/\(file)"
            if exists(stem + ".crt") {
                kept.append(Change(kind: .kept, path: stem + ".crt"))
            } else if exists(stem + ".key") {
                throw TLSError("\(stem).key exists without \(stem).crt: put the certificate back, or move the key away")
            } else {
                contents += Self.contents(try CertificateAuthority.make(name: name, days: days, now: now), stem)
            }
        }
        return kept + (try write(contents, into: authorityFolder, overwrites: false))
    }

    /// Issues a member's certificates for the client port and for the peer port.
    package func issue(member name: String, hosts: [CertificateHost], into folder: String, days: Int64, overwrites: Bool) throws -> [Change]
    {
        let (clients, peers) = (try authority("ca"), try authority("peer-ca"))
        let server = try clients.issue(name: name, hosts: hosts, days: days, now: now)
        if (try? ChainVerifier(peers.anchors, usage: .client).verify([server.parsed], host: nil, now: now)) != nil {
            throw TLSError("\(authorityFolder)/peer-ca.crt trusts the authority of ca.crt, so clients could use the peer port")
        }
        let peer = try peers.issue(name: name, hosts: hosts, days: days, now: now)
        return try write(
            copy(of: clients, folder + "/ca.crt") + Self.contents(server, folder + "/server") + copy(of: peers, folder + "/peer-ca.crt")
                + Self.contents(peer, folder + "/peer"),
            into: folder, overwrites: overwrites)
    }

    /// Issues a client's certificate, whose common name is the user's name.
    package func issue(user name: String, into folder: String, days: Int64, overwrites: Bool) throws -> [Change] {
        let clients = try authority("ca")
        let client = try clients.issue(name: name, hosts: [], days: days, now: now)
        return try write(
            copy(of: clients, folder + "/ca.crt") + Self.contents(client, folder + "/client"), into: folder, overwrites: overwrites)
    }

    private func authority(_ file: String) throws -> CertificateAuthority {
        try CertificateAuthority(certificateFile: "\(authorityFolder)/\(file).crt", keyFile: "\(authorityFolder)/\(file).key")
    }

    // MARK: Files

    private static func contents(_ issued: IssuedCertificate, _ stem: String) -> [Content] {
        [
            Content(path: stem + ".key", text: issued.key, isKey: true),
            Content(path: stem + ".crt", text: issued.certificate, notAfter: issued.parsed.notAfter),
        ]
    }

    /// A trusted file that has the authority already stays as it is, because it has two of them while the authority is changed.
    private func copy(of authority: CertificateAuthority, _ path: String) -> [Content] {
        let trusted = (try? TrustAnchors(path: path).encoded) ?? []
        return authority.encoded.prefix(1).allSatisfy(trusted.contains) ? [] : [Content(path: path, text: authority.text)]
    }

    /// Also true for a symbolic link that leads nowhere.
    private func exists(_ path: String) -> Bool { disk.number(path) != nil }

    /// Writes all files before it replaces the first, so that a full disk changes nothing. A running member reads each file whole.
    private func write(_ contents: [Content], into folder: String, overwrites: Bool) throws -> [Change] {
        let existing = contents.map(\.path).filter(exists)
        if !overwrites, !existing.isEmpty { throw ExistingFiles(paths: existing) }
        try disk.createDirectory(folder, mode: 0o700)
        try disk.syncName(of: folder)
        let suffix = ".\(hexadecimal(UInt64.random(in: 0...UInt64.max))).tmp"
        var created: [String] = []
        do {
            for content in contents {
                let replaces = existing.contains(content.path)
                let file = try disk.open(
                    content.path + (replaces ? suffix : ""),
                    OpenOptions(write: true, create: true, exclusive: true, mode: content.isKey ? 0o600 : 0o644))
                defer { file.close() }
                created.append(file.path)
                if replaces { try inheritAccess(file.path, from: content.path, isKey: content.isKey) }
                try file.write(Bytes(Array(content.text.utf8)), at: 0)
                try file.synchronizeData()
            }
            for path in existing { try disk.rename(path + suffix, to: path) }
        } catch {
            for path in created { try? disk.remove(path) }
            throw error
        }
        try disk.syncDirectory(folder)
        return contents.map { Change(kind: existing.contains($0.path) ? .replaced : .created, path: $0.path, notAfter: $0.notAfter) }
    }

    /// Lets the member read a file that root has renewed. A key that everybody could read does not pass this on.
    private func inheritAccess(_ path: String, from old: String, isKey: Bool) throws {
        var status = stat()
        guard stat(old, &status) == 0 else { return }
        guard status.st_mode & S_IFMT == S_IFREG else { throw TLSError("\(old) is not a file") }
        let mode = status.st_mode & (!isKey ? 0o644 : status.st_mode & 0o004 == 0 ? 0o640 : 0o600)
        guard lchown(path, status.st_uid, status.st_gid) == 0, chmod(path, mode) == 0 else {
            throw TLSError("cannot keep the owner of \(old): \(systemText(errno))")
        }
    }
}

/// Files were not replaced, because that was not asked for.
package struct ExistingFiles: Error, CustomStringConvertible {
    let paths: [String]

    package var description: String { "refusing to replace " + paths.joined(separator: ", ") }
}
