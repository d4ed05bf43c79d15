// All that the client of S3 needs from outside: requests, files and time. Tests put their own in place.

import EtcdAdmission
import EtcdBackup
import EtcdBase
import EtcdCertificates
import EtcdFileIO
import EtcdGoCompatibility
import EtcdHTTPClient
import EtcdThreads
import NIOCore
import NIOHTTP1
import NIOPosix

/// A URL of `http` or `https`.
struct WebAddress: Sendable, Equatable {
    /// The scheme, host and port.
    let server: PeerURL
    /// As it was written; empty, or with a slash at its beginning.
    let path: String

    init?(_ text: String) {
        guard let scheme = ["http://", "https://"].first(where: text.lowercased().hasPrefix),
            text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { return nil }
        let authority: Substring = text.dropFirst(scheme.count).prefix { $0 != "/" }
        let withPort: PeerURL? = PeerURL(scheme + authority) ?? PeerURL(scheme + authority + (scheme == "http://" ? ":80" : ":443"))
        guard let withPort else { return nil }
        (server, path) = (withPort, String(text.dropFirst(scheme.count + authority.count)))
    }

    /// The `Host` header. Proxies drop a default port, which would break a signature that covers it.
    var host: String {
        let port: String = server.isSecure ? ":443" : ":80"
        return server.authority.hasSuffix(port) ? String(server.authority.dropLast(port.count)) : server.authority
    }
}

struct HTTPRequest: Sendable {
    let method: String
    let server: PeerURL
    let path: String
    var query: String = ""
    var headers: HTTPHeaders
    var body: Bytes = Bytes()
    /// For so long, no byte may move.
    var silence: Duration = .zero

    init(_ method: String, _ address: WebAddress, path: String? = nil) {
        (self.method, server, headers) = (method, address.server, ["Host": address.host])
        self.path = path ?? (address.path.isEmpty ? "/" : address.path)
    }
}

protocol AWSHost: Sendable {
    var now: WallTime { get }
    /// For durations, because the other clock can be set.
    var instant: Instant { get }
    /// Sends the requests side by side, and waits for all.
    func send(_ requests: [HTTPRequest], over route: Route) throws(BucketError) -> [Result<PeerResponse, PeerRequestError>]
    /// - Parameter mayBeClosed: whether a file that cannot be opened counts as missing.
    /// - Returns: nil if there is no such file.
    func file(_ path: String, mayBeClosed: Bool) throws(BucketError) -> Bytes?
    /// Sleeps for a random time between the half of `duration` and all of it, so that clients do not return together.
    func pause(upTo duration: Duration)
}

struct SystemHost: AWSHost {
    /// Not the member's, whose clients would wait for the encryption of a snapshot.
    private static let loop: any EventLoop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
    /// Linux's EFBIG.
    private static let tooLarge: Int32 = 27

    private let pool: NIOLoopBoundBox<ConnectionPool?> = .makeEmptyBox(eventLoop: loop)

    var instant: Instant { HostClock.now() }
    var now: WallTime { WallTime(unixNanoseconds: HostClock.unixOffset + Int64(clamping: HostClock.now().nanoseconds)) }

    func pause(upTo duration: Duration) { sleepThread(duration * Double.random(in: 0.5...1)) }

    func file(_ path: String, mayBeClosed: Bool) throws(BucketError) -> Bytes? {
        do throws(FileError) {
            let disk: POSIXFileSystem = POSIXFileSystem()
            return try disk.exists(path) ? Bytes(disk.read(path, bytesMax: Limits.settingsFileBytes)) : nil
        } catch {
            if mayBeClosed, error.number != Self.tooLarge { return nil }
            throw BucketError(error.description)
        }
    }

    func send(_ requests: [HTTPRequest], over route: Route) throws(BucketError) -> [Result<PeerResponse, PeerRequestError>] {
        let tls: ClientTLSContext? = try requests.contains(where: \.server.isSecure) ? TrustedServers.context(route.authorities) : nil
        let responses: [EventLoopFuture<PeerResponse>] = requests.map { request in
            let path: String = request.path + (request.query.isEmpty ? "" : "?" + request.query)
            var single: SingleRequest = SingleRequest(request.method, request.server, path: path)
            (single.headers, single.body) = (request.headers, request.body)
            single.headers.add(name: "User-Agent", value: "swift-etcd")
            return Self.loop.flatSubmit { [single] in
                var options = DialOptions(timeout: TimeAmount(request.silence))
                options.tls = tls.map { tls in PeerTLS(client: { [try tls.handler(host: $0)] }, server: { _ in }) }
                options.proxy = route.proxy
                let shared = pool.value ?? ConnectionPool(on: Self.loop, responseBytesMax: Limits.bucketResponseBytes)
                pool.value = shared
                return shared.send(single, options)
            }
        }
        return responses.map { response in
            Result { try response.wait() }.mapError { $0 as? PeerRequestError ?? PeerRequestError("\($0)") }
        }
    }
}
