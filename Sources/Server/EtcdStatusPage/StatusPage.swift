// The page `/status`, for people: the state of the cluster, what needs attention, the members, and the last hour of this member.
//
// The page is complete without its script, which only keeps it up to date.

import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdMembership

struct StatusPage {
    private let data: StatusPageData
    private let findings: [StatusFinding]

    init(_ data: StatusPageData) {
        self.data = data
        findings = data.findings
    }

    var response: SharedPage.Content {
        SharedPage.Content(fields: StatusPageAssets.fields, body: Bytes(html.text))
    }

    var html: HTML {
        let place = data.local?.name ?? "this member"
        return """
            <!doctype html>
            <html lang="en">
            <head>
            <meta charset="utf-8">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <title>\(state.title) – \(place) – etcd</title>
            <link rel="icon" href="\(state.favicon)">
            <style>\(StatusPageAssets.style)</style>
            </head>
            <body>
            <p id="updates" role="status"></p>
            <main>
            <header>
            <p><strong>etcd</strong> as <bdi>\(place)</bdi> sees it at \(clockText(data.time, withSeconds: true)) UTC</p>
            </header>
            \(summary)\(attention)\(facts)\(members)\(history)\(queues)\(usage)</main>
            <footer>
            <p>This page only shows the cluster and changes nothing. \(audience)</p>
            </footer>
            <script>\(StatusPageAssets.script)</script>
            </body>
            </html>

            """
    }

    // MARK: State

    private enum State: String {
        case healthy, attention, impaired

        var title: String {
            switch self {
            case .healthy: "Healthy"
            case .attention: "Needs attention"
            case .impaired: "Impaired"
            }
        }

        /// The shape differs as well as the colour.
        var icon: HTML {
            switch self {
            case .healthy: StatusPageAssets.icon("<circle cx=\"12\" cy=\"12\" r=\"11\"/><path d=\"M7 12.5l3.5 3.5L17 9\"/>")
            case .attention: StatusPageAssets.icon("<path class=\"shape\" d=\"M12 2L23 21.5H1z\"/><path d=\"M12 9v6M12 18v.1\"/>")
            case .impaired:
                StatusPageAssets.icon(
                    "<path class=\"shape\" d=\"M7.5 1h9L23 7.5v9L16.5 23h-9L1 16.5v-9z\"/><path d=\"M8 8l8 8M16 8l-8 8\"/>")
            }
        }

        /// An image of the same shape and colour for the browser's tab.
        var favicon: HTML {
            let shape: HTML =
                switch self {
                case .healthy: "circle cx='8' cy='8' r='6' fill='%231a7f4b'"
                case .attention: "path d='M8 1l7.5 14H.5z' fill='%23b26a00'"
                case .impaired: "path d='M2 2h12v12H2z' fill='%23c5221f'"
                }
            return "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E%3C\(shape)/%3E%3C/svg%3E"
        }
    }

    private var state: State {
        if findings.contains(where: { $0.severity == .critical }) { return .impaired }
        return findings.contains { $0.severity == .warning } ? .attention : .healthy
    }

    private var summary: HTML {
        """
        <section class="state \(state.rawValue)">
        \(state.icon)<div><h1>\(state.title)</h1>
        <p>\(quorum)</p></div>
        </section>

        """
    }

    private var quorum: String {
        let quorum = data.quorum
        if quorum.voters == 1 { return "A cluster of one member, which stops if this member fails." }
        let respond = quorum.responding == quorum.voters ? "All \(quorum.voters)" : "\(quorum.responding) of \(quorum.voters)"
        let spare =
            switch quorum.spare {
            case _ where quorum.responding - quorum.stalled < quorum.needed: "\(quorum.needed) are needed."
            case 0: "If one more fails, the cluster stops."
            case 1: "The cluster keeps working if one fails."
            default: "The cluster keeps working if \(quorum.spare) fail."
            }
        let stalled = quorum.stalled == 0 ? "" : ", but only \(quorum.responding - quorum.stalled) can store writes"
        return "\(respond) voting members respond\(stalled). \(spare)"
    }

    // MARK: Findings

    private var attention: HTML {
        if findings.isEmpty { return "" }
        let items = findings.map { finding -> HTML in
            let (style, label) =
                switch finding.severity {
                case .critical: ("critical", "Critical")
                case .warning: ("warning", "Warning")
                case .notice: ("notice", "Note")
                }
            let commands = finding.commands.map { command -> HTML in "<code>\(command)</code>\n" }
            let script: HTML = commands.isEmpty ? "" : "<pre>\(commands)</pre>"
            return """
                <li class="\(style)"><h3><span class="label">\(label)</span> \(finding.title)</h3>
                <p>\(finding.text)</p>
                \(script)</li>

                """
        }
        return """
            <section aria-labelledby="attention"><h2 id="attention">What to do</h2>
            <ul class="findings">
            \(items)</ul></section>

            """
    }

    // MARK: Facts

    private var facts: HTML {
        let newest = data.samples.last
        let leader = data.leader == 0 ? "none" : data.member(data.leader)?.name ?? hexadecimal(data.leader)
        return """
            <dl>
            <div><dt>Leader</dt><dd><bdi>\(leader)</bdi><small>term \(groupedDigits(data.term))</small></dd></div>
            \(space)<div><dt>Requests</dt><dd>\(newest?.requestsPerSecond.map(shortNumber) ?? "–")\
            <small>per second, at this member</small></dd></div>
            <div><dt>Duration</dt><dd>\(newest?.slowRequest.map(durationText) ?? "–")\
            <small>or less for 99 of 100 requests</small></dd></div>
            \(backup)</dl>

            """
    }

    /// One member's backup is enough for a restore, so the newest counts.
    private var backup: HTML {
        let outlooks: [RestoreOutlook] = data.members.compactMap { $0.report?.own?.outlook }
        guard !outlooks.isEmpty else { return "" }
        let text: String = outlooks.compactMap(\.newestSeconds).min().map { "\(groupedDigits($0)) s old" } ?? "none"
        return """
            <div><dt>Backup</dt><dd>\(text)<small>the newest state that can be restored</small></dd></div>

            """
    }

    private var space: HTML {
        guard let report = data.local?.report else { return "" }
        guard let percent = report.room.percent else {
            return """
                <div><dt>Database</dt><dd>\(sizeText(Double(report.sizeBytes)))<small>without a quota</small></dd></div>

                """
        }
        let width = Int(min(100, percent).rounded())
        return """
            <div><dt>Database</dt><dd>\(sizeText(Double(report.sizeBytes)))<small>\(shortNumber(percent)) % of \
            \(sizeText(Double(report.quotaBytes)))</small>
            <svg class="bar" viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true"><path d="M0 0H100V4H0z"/>\
            <path class="used" d="M0 0H\(width)V4H0z"/></svg></dd></div>

            """
    }

    // MARK: Members

    private var members: HTML {
        let rows = data.members.sorted { ($0.name, $0.member.id) < ($1.name, $1.member.id) }.map(row)
        let isComplete = data.members.allSatisfy { $0.report != nil || $0.contact == .unreachable }
        let note: HTML =
            isComplete ? "" : "<p class=\"note\">Unknown: the member did not respond in time, or it is one of Go etcd.</p>\n"
        return """
            <section aria-labelledby="members"><h2 id="members">Members</h2>
            <table class="members" role="table">
            <thead role="rowgroup"><tr role="row"><th scope="col" role="columnheader">Name</th>\
            <th scope="col" role="columnheader">Role</th>\
            <th scope="col" role="columnheader">Connection</th><th scope="col" role="columnheader">Version</th>\
            <th scope="col" role="columnheader">Database</th><th scope="col" role="columnheader">Behind</th></tr></thead>
            <tbody role="rowgroup">
            \(rows)</tbody></table>
            \(note)</section>

            """
    }

    private func row(_ member: StatusPageData.Member) -> HTML {
        let id = member.member.id
        let learner = member.isReadReplica ? "Replica" : "Learner"
        let role = member.member.isLearner ? learner : data.leader == 0 ? "Voter" : id == data.leader ? "Leader" : "Follower"
        let contact: HTML =
            switch member.contact {
            case .local: "this member"
            case .reachable: "connected"
            case .unreachable: "<strong class=\"lost\">not connected</strong>"
            }
        let size = member.report.map { "\(sizeText(Double($0.sizeBytes))), \(sizeText(Double($0.sizeInUseBytes))) in use" }
        let behind =
            member.isReceivingSnapshot
            ? "receives a snapshot" : member.entriesBehind.map { $0 == 0 ? "up to date" : "\(groupedDigits($0)) entries" }
        func cell(_ label: String, _ value: String?) -> HTML {
            "<td role=\"cell\" data-label=\"\(label)\">\(value ?? "unknown")</td>"
        }
        return """
            <tr role="row"><th scope="row" role="rowheader"><bdi>\(member.name)</bdi>\(address(member))</th>\(cell("Role", role))\
            <td role="cell" data-label="Connection">\(contact)</td>\
            \(cell("Version", member.report?.version))\(cell("Database", size))\(cell("Behind", behind))</tr>

            """
    }

    /// The member's first address for clients, as a link to its own page. Only those may see it who may list the members.
    private func address(_ member: StatusPageData.Member) -> HTML {
        guard data.audience == .administrator, let url = member.member.clientURLs.first else { return "" }
        // Other schemes could run a script.
        let isPage = member.contact != .local && (url.hasPrefix("http://") || url.hasPrefix("https://"))
        if !isPage { return "<small>\(url)</small>" }
        return "<small><a href=\"\(url)\(StatusPages.path)\">\(url)</a></small>"
    }

    // MARK: The last hour

    private var history: HTML {
        let samples = data.samples
        let times = samples.map(\.time)
        let quota = data.local?.report.flatMap { $0.quotaBytes == 0 ? nil : (name: "Quota", value: Double($0.quotaBytes)) }
        let charts = [
            LineChart(
                title: "Database size",
                lines: [
                    .init(name: "File", values: samples.map { Double($0.sizeBytes) }),
                    .init(name: "In use", values: samples.map { Double($0.sizeInUseBytes) }),
                ], times: times, limit: quota, text: sizeText),
            LineChart(
                title: "Requests per second", lines: [.init(name: "All requests", values: samples.map(\.requestsPerSecond))],
                times: times, text: shortNumber),
            LineChart(
                title: "Duration of requests",
                lines: [
                    .init(name: "99 of 100 within", values: samples.map(\.slowRequest)),
                    .init(name: "Half of them within", values: samples.map(\.medianRequest)),
                ], times: times, text: durationText),
            LineChart(
                title: "Disk, 99 of 100 within",
                lines: [
                    .init(name: "Sync of the log", values: samples.map(\.slowLogSync)),
                    .init(name: "Commit of the database", values: samples.map(\.slowCommit)),
                ], times: times, text: durationText),
        ]
        return """
            <section aria-labelledby="history">
            <h2 id="history">The last hour of <bdi>\(data.local?.name ?? "this member")</bdi></h2>
            <div class="charts">
            \(charts.map(\.html))</div></section>

            """
    }

    // MARK: Queues

    private var queues: HTML {
        let rows = data.queues.rows
        if rows.isEmpty { return "" }
        return """
            <section aria-labelledby="queues"><h2 id="queues">Where calls wait</h2>
            <div class="charts">
            \(table("Queue", ["Waiting", "Waited", "Refused"], rows, [shortNumber, durationText, shortNumber]))</div>
            <p class="note">Sums of the last five to ten minutes, at this member. For all members:
            <code>etcdctl top queues</code></p></section>

            """
    }

    // MARK: Usage

    private var usage: HTML {
        guard let usage = data.usage else { return "" }
        return """
            <section aria-labelledby="usage"><h2 id="usage">Who and what is busy</h2>
            <div class="charts">
            \(table("Clients", ["Requests/s", "Data/s"], usage.clients, [shortNumber, sizeText]))\
            \(table("Keys", ["Writes/s", "Reads/s"], usage.prefixes, [shortNumber, shortNumber]))</div>
            <p class="note">At this member, since the last update. For all members: <code>etcdctl top clients</code> and
            <code>etcdctl top prefixes</code></p></section>

            """
    }

    private func table(_ title: String, _ columns: [String], _ rows: [UsageRates], _ texts: [(Double) -> String]) -> HTML {
        let head = columns.map { column -> HTML in "<th scope=\"col\">\(column)</th>" }
        let body = rows.map { row -> HTML in
            let cells = zip(texts, row.values).map { text, value -> HTML in "<td>\(text(value))</td>" }
            return "<tr><th scope=\"row\"><bdi>\(row.name)</bdi></th>\(cells)</tr>\n"
        }
        let none: HTML = rows.isEmpty ? "<tr><td colspan=\"3\">No requests since the last update.</td></tr>\n" : ""
        return """
            <table class="usage"><thead><tr><th scope="col">\(title)</th>\(head)</tr></thead>
            <tbody>
            \(body)\(none)</tbody></table>

            """
    }

    // MARK: Audience

    private var audience: String {
        switch data.audience {
        case .administrator: ""
        case .user:
            "Addresses, clients and keys are shown to root only, with a client certificate or a token in the field Authorization."
        case .monitoring: "Addresses, clients and keys are shown on the client port only."
        }
    }
}
