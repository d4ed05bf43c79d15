import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("gRPC's health service")
struct HealthServiceTests {
    private static let serving: Bytes = [0x08, 1], notServing: Bytes = [0x08, 2], unknownService: Bytes = [0x08, 3]

    @Test("a member serves during a defragmentation, unless its feature gate says otherwise", arguments: [false, true])
    func defragmentation(stopsServing: Bool) throws {
        var settings = ServiceSettings.test
        settings.stopsServingOnDefragmentation = stopsServing
        let (health, watching, checking) = (HealthService(settings), RecordingClient(), RecordingClient())
        try health.watch(Bytes(), watching)
        health.defragmentationChanged(isUnderWay: true)
        try health.check(Bytes(), checking)
        health.defragmentationChanged(isUnderWay: false)
        #expect(checking.messages == [stopsServing ? Self.notServing : Self.serving] && !checking.isOpen)
        #expect(watching.messages == (stopsServing ? [Self.serving, Self.notServing, Self.serving] : [Self.serving]) && watching.isOpen)
    }

    @Test("only the whole member has a status, and no single service")
    func namedService() throws {
        let (health, client) = (HealthService(.test), RecordingClient())
        let request: Bytes = [0x0a, 1, UInt8(ascii: "s")]
        #expect(throws: EtcdError(code: .notFound, message: "unknown service")) { try health.check(request, client) }
        try health.watch(request, client)
        #expect(client.messages == [Self.unknownService] && client.isOpen)
    }
}
