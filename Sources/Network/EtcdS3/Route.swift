// How S3 and STS are reached.

import EtcdBackup
import EtcdBase
import EtcdHTTPClient
import EtcdServerConfiguration

struct Route: Sendable, Equatable {
    /// A file with the trusted certificates; nil for those of the system.
    let authorities: String?
    var proxy: HTTPProxy?

    init(_ settings: AWSSettings, _ access: BucketAccess, _ host: any AWSHost) throws(BucketError) {
        authorities = settings["ca_bundle"]
        if access.proxy.isEmpty { return }
        guard let address = WebAddress(access.proxy) else { throw BucketError("--backup-proxy must look like http://HOST:PORT") }
        proxy = HTTPProxy(address.server, authorization: try Self.authorization(in: access.proxyAuthFile, host))
    }

    private static func authorization(in path: String, _ host: any AWSHost) throws(BucketError) -> String? {
        if path.isEmpty { return nil }
        guard let bytes = try host.file(path, mayBeClosed: false) else {
            throw BucketError("--backup-proxy-auth-file \(path) does not exist")
        }
        guard let line = TextEncoding.text(bytes.array)?.trimmingWhiteSpace, line.contains(":"), !line.contains(where: \.isNewline) else {
            throw BucketError("--backup-proxy-auth-file \(path) must have the one line USER:PASSWORD")
        }
        return "Basic " + Base64.encode(Bytes(line))
    }
}
