// The command check cluster: asks every member for its findings. It needs no quorum, and changes nothing.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum ClusterCheckCommand {
    /// No other command of etcdctl has this exit code.
    private static let warningsExit: Int32 = 7

    static let command: Command = Command(
        "cluster",
        "",
        "Shows what is wrong with the cluster, and what to do",
        long: """
            Asks every member for its findings (the problems that it has detected), and tests it with a linearizable read. Prints the
            critical findings first. Each finding shows its cause, the commands that fix it, and the data that these commands may lose.
            The check changes nothing, and needs no quorum. The exit code is 0 without findings, 1 with a critical finding, 7 with only
            warnings or if the check is incomplete, and 2 if no endpoint responds.
            """,
        example: "  etcdctl check cluster\n  etcdctl check cluster -w json"
    ) { call in
        guard call.arguments.isEmpty else { throw badArguments("check cluster accepts no arguments") }
        // A login needs a quorum.
        let context: Context = try await connect(call, authenticates: false, logger: nil)
        let format: Printer.Format = context.printer.format
        guard [.simple, .json].contains(format) else {
            throw CommandExit(ExitCode.badFeature, "\(format.rawValue) not supported as output format")
        }
        let answers: [EndpointAnswer] = await inParallel(context.client.configuration.endpoints) { await ask(endpoint: $0, context) }
        let first: [MemberReport] = await inParallel(members(answers)) { await ask($0, context) }
        let reports: [MemberReport] = await inParallel(first) { await read(at: $0, context) }
        if reports.allSatisfy({ $0.failure != nil && $0.page?.isOfMember != true }) {
            let causes: [String] = reports.map { "\($0.name): \($0.failure ?? "")".replacingDisplayControls() }
            throw CommandExit(ExitCode.badConnection, "no member responds (\(causes.joined(separator: "; ")))")
        }
        let cluster: ObservedCluster = ObservedCluster(
            reports: reports, endpoints: answers.compactMap { answer in answer.cluster.map { (answer.endpoint, $0) } },
            applied: answers.map(\.appliedIndex).max() ?? 0)
        let findings: ClusterDiagnosis = ClusterDiagnosis(cluster)
        let unchecked: [Unchecked] = reports.flatMap(Unchecked.all)
        Terminal.out(format == .json ? findings.json(unchecked).terminalLine : findings.text(unchecked))
        let (all, critical): (Int, Int) = (findings.entries.count, findings.criticalCount)
        if all > 0 {
            throw CommandExit(critical > 0 ? ExitCode.error : warningsExit, "critical findings: \(critical), warnings: \(all - critical)")
        }
        if let first = unchecked.first { throw CommandExit(warningsExit, "the check is incomplete: it needs \(first.need)") }
    }

    private static func timeout(_ context: Context) -> Duration? {
        Settings.isSet("command-timeout", context.invocation) ? nil : MemberQueries.statusTimeout
    }

    private struct EndpointAnswer: Sendable {
        let endpoint: String
        var list: Etcdserverpb_MemberListResponse?
        var appliedIndex: UInt64 = 0
        var cluster: ClusterIdentity?
    }

    private static func ask(endpoint: String, _ context: Context) async -> EndpointAnswer {
        let (client, timeout): (Client, Duration?) = (context.client, timeout(context))
        async let status: Etcdserverpb_StatusResponse? = try? client.call(.status, .withReport, at: endpoint, timeout: timeout)
        var answer: EndpointAnswer = EndpointAnswer(endpoint: endpoint)
        answer.list = try? await client.call(.memberList, .with { $0.linearizable = false }, at: endpoint, timeout: timeout)
        answer.cluster = answer.list.map { ClusterIdentity(id: $0.header.clusterID, origin: nil) }
        if let status = await status { (answer.appliedIndex, answer.cluster) = (status.raftAppliedIndex, status.cluster) }
        return answer
    }

    /// The list of the endpoint that has applied the most. If none gives one, each endpoint stands for a member.
    private static func members(_ answers: [EndpointAnswer]) -> [Etcdserverpb_Member] {
        guard var members = answers.filter({ $0.list != nil }).max(by: { $0.appliedIndex < $1.appliedIndex })?.list?.members,
            !members.isEmpty
        else { return answers.map { answer in .with { ($0.name, $0.clientUrls) = (answer.endpoint, [answer.endpoint]) } } }
        for answer in answers {
            if let position = members.firstIndex(where: { $0.id == answer.list?.header.memberID }) {
                // The address that a member advertises may not be reachable from here.
                members[position].clientUrls.insert(answer.endpoint, at: 0)
            } else if !members.flatMap(\.clientUrls).contains(where: { $0.hasSuffix(answer.endpoint) }) {
                Terminal.error("Warning: no member of this cluster answers at the endpoint \(answer.endpoint)\n")
            }
        }
        return members.sorted { $0.name < $1.name }
    }

    private static func ask(_ member: Etcdserverpb_Member, _ context: Context) async -> MemberReport {
        var report: MemberReport = MemberReport(member)
        report.failure = "it has not started yet"
        var tried: Set<String> = []
        for endpoint in member.clientUrls where report.endpoint == nil && report.page == nil && tried.insert(endpoint).inserted {
            async let fetched: Result<MetricsPage, CommandExit> = page(at: endpoint, context)
            do throws(ClientError) {
                let status: Etcdserverpb_StatusResponse = try await context.client.call(
                    .status, .withReport, at: endpoint, timeout: timeout(context))
                // From here, an address such as localhost may lead to another member.
                guard member.id == 0 || status.header.memberID == member.id else {
                    report.failure = "another member answers at \(endpoint)"
                    continue
                }
                (report.status, report.endpoint, report.failure) = (status, endpoint, nil)
            } catch {
                let exit: CommandExit = failed(error)
                report.failure = exit.cause ?? exit.message
                // The error may be that of the login, at another member.
                if case .password = context.client.configuration.credentials, case .failure(let own) = await fetched {
                    report.failure = own.message
                }
            }
            report.page = try? await fetched.get()
        }
        return report
    }

    /// Also asks for the status again. The member may only now have noticed what has made the read or another member fail.
    private static func read(at asked: MemberReport, _ context: Context) async -> MemberReport {
        guard let endpoint = asked.endpoint else { return asked }
        var report: MemberReport = asked
        do throws(ClientError) {
            let request: Etcdserverpb_RangeRequest = .with { ($0.key, $0.countOnly) = (.init("health".utf8), true) }
            if asked.status.leader != 0 { _ = try await context.client.call(.range, request, at: endpoint, timeout: timeout(context)) }
        } catch {
            // These refuse the caller or the kind of call, or ask for a repetition, and say nothing against the member.
            let refusals: [EtcdError] = [.permissionDenied, .userEmpty, .notSupportedForLearner, .leaderChanged]
            if !refusals.map(\.message).contains(error.message), error.code != .resourceExhausted {
                report.readError = error.message
            } else if error.message != EtcdError.notSupportedForLearner.message {
                report.readRefusal = error.message
                Terminal.error(oneLine("Warning: reads at \(asked.name) could not be checked (\(error.message))"))
            }
        }
        report.status = (try? await context.client.call(.status, .withReport, at: endpoint, timeout: timeout(context))) ?? asked.status
        return report
    }

    private static func page(at endpoint: String, _ context: Context) async -> Result<MetricsPage, CommandExit> {
        do throws(CommandExit) {
            return .success(
                try await MetricsPage.fetch(
                    at: endpoint, security: context.client.configuration.security, timeout: MemberQueries.statusTimeout))
        } catch {
            return .failure(error)
        }
    }
}
