// Turns a member's data into the page.

package import EtcdClientListener

/// Adds the busiest clients and prefixes to the data, and writes the page. Confined to an event loop of clients.
package final class StatusPageWriter {
    /// The number of parts in a prefix, as by default in `etcdctl top prefixes`.
    private static let prefixDepth = 2

    private unowned let listener: ClientListener
    /// As in the counts themselves, 4 KB weigh as much as a request.
    private var clients = UsageSampler(weights: [1, 1.0 / 4096])
    private var prefixes = UsageSampler(weights: [1, 1])

    package init(_ listener: ClientListener) { self.listener = listener }

    /// Members count clients and prefixes only while somebody asks, so the first page has none.
    package func write(_ data: StatusPageData, _ finish: @escaping (SharedPage.Content) -> Void) {
        guard data.audience == .administrator else { return finish(StatusPage(data).response) }
        listener.collectUsage(.clients) { [self] clientReport in
            listener.collectUsage(.prefixes(depth: Self.prefixDepth)) { [self] prefixReport in
                var data = data
                data.usage = StatusUsage(
                    clients: clients.busiest(UsageCounts(clients: clientReport)),
                    prefixes: prefixes.busiest(UsageCounts(prefixes: prefixReport)))
                finish(StatusPage(data).response)
            }
        }
    }
}
