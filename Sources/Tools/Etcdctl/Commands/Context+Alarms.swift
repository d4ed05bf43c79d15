// Lists the alarms for commands that only want to know them. A member answers that request when its own disk has stored it, so one whose
// disk hangs must not be the only one that is asked.

import EtcdClient
import EtcdMessages
import SwiftProtobuf

extension Context {
    private typealias AlarmList = Result<Etcdserverpb_AlarmResponse, ClientError>

    /// Each request writes an entry, so the other endpoints are asked only if the first one takes longer than this.
    private static let headStart: Duration = .seconds(1)

    func listAlarms() async throws(ClientError) -> Etcdserverpb_AlarmResponse {
        let endpoints: [String] = client.endpoints
        let first: AlarmList? = await withTaskGroup(of: AlarmList?.self) { group in
            defer { group.cancelAll() }
            group.addTask { await listAlarms(at: nil) }
            for endpoint in endpoints where endpoints.count > 1 {
                group.addTask {
                    guard (try? await Task.sleep(for: Self.headStart)) != nil else { return nil }
                    // Only the first request decides about the error, because it has chosen among all endpoints.
                    return (try? await listAlarms(at: endpoint).get()).map(AlarmList.success)
                }
            }
            for await case let result? in group { return result }
            return nil
        }
        guard let first else { preconditionFailure("the first request always has a result") }
        return try first.get()
    }

    /// - Parameter endpoint: nil for the client's choice.
    private func listAlarms(at endpoint: String?) async -> AlarmList {
        let request: Etcdserverpb_AlarmRequest = .with { $0.action = .get }
        do throws(ClientError) {
            guard let endpoint else { return .success(try await client.call(.alarm, request)) }
            return .success(try await client.call(.alarm, request, at: endpoint))
        } catch {
            return .failure(error)
        }
    }
}
