// Who gets which status page.

import EtcdBase
import EtcdMember
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Requests for the status page")
struct StatusPagesTests {
    private func request(_ method: String = "GET", token: String? = nil) -> HTTPRequest {
        HTTPRequest(
            method: method, uri: "/status", host: "a", fields: token.map { [(name: "Authorization", value: "Bearer \($0)")] } ?? [],
            body: Bytes())
    }

    private func origin(_ traffic: PortTraffic = .everything, certificate: String? = nil) -> HTTPOrigin {
        var origin = HTTPOrigin(eventLoop: EmbeddedEventLoop(), connection: 1, traffic: traffic)
        origin.certificateName = certificate
        return origin
    }

    private func pages(_ findAudience: @escaping StatusPages.FindAudience, _ make: @escaping StatusPages.Make) -> StatusPages {
        StatusPages(EmbeddedEventLoop(), clock: { Instant(nanoseconds: 0) }, findAudience: findAudience, make: make)
    }

    @Test("callers are known by their token or certificate, and nobody is asked for at the metrics port")
    func callers() {
        var callers: [CallMetadata] = []
        let pages = pages(
            { caller, finish in
                callers.append(caller)
                finish(caller.token == nil && caller.certificateName == nil ? .user : .administrator)
            }, { audience, finish in finish(SharedPage.Content(fields: [], body: Bytes("\(audience) "))) })
        let client = RecordingResponder()
        pages.respond(request(token: "a.1"), origin(), client, showsNames: true)
        pages.respond(request(), origin(certificate: "root"), client, showsNames: true)
        pages.respond(request(), origin(), client, showsNames: true)
        pages.respond(request(token: "a.1"), origin(.metrics, certificate: "root"), client, showsNames: false)
        #expect(callers.map(\.token) == ["a.1", nil, nil] && callers.map(\.certificateName) == [nil, "root", nil])
        #expect(client.status == 200 && client.body == "administrator administrator user monitoring ")
    }

    @Test("all callers with the same rights share a page, however many they are, and do not wait for others")
    func shared() {
        var finish: [StatusPages.Audience: (SharedPage.Content?) -> Void] = [:]
        let pages = pages({ caller, finish in finish(caller.token == nil ? .user : .administrator) }, { finish[$0] = $1 })
        let users = (0..<4).map { _ in RecordingResponder() }
        let administrator = RecordingResponder()
        for client in users { pages.respond(request(), origin(), client, showsNames: true) }
        pages.respond(request(token: "a.1"), origin(), administrator, showsNames: true)
        finish[.administrator]?(SharedPage.Content(fields: [], body: "names"))
        #expect(administrator.body == "names" && users.allSatisfy { $0.status == 0 })
        finish[.user]?(SharedPage.Content(fields: [], body: "no names"))
        #expect(users.allSatisfy { $0.body == "no names" })
    }

    @Test("the page can only be read")
    func methods() {
        let pages = pages({ _, _ in Issue.record("a caller was looked up") }, { _, _ in Issue.record("a page was made") })
        for method in ["POST", "OPTIONS", "DELETE"] {
            let client = RecordingResponder()
            pages.respond(request(method), origin(), client, showsNames: true)
            #expect(client.status == 405)
        }
    }

    @Test("a member that is stopping says so")
    func stopping() {
        let client = RecordingResponder()
        pages({ _, finish in finish(nil) }, { _, _ in }).respond(request(), origin(), client, showsNames: true)
        #expect(client.status == 503)
    }
}
