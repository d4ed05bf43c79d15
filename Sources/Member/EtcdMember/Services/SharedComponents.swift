// The objects that the services share. Each service takes those that it needs.

struct SharedComponents {
    let member: MemberState
    let recorder: RequestRecorder
    let proposals: ProposalTracker
    let reads: ReadIndexQueue
    let continuations = ContinuationQueue()
    let admission: AdmissionControl
    var limiter: ClientLimiter { admission.limiter }
    let forwarder: LeaderForwarder
    let processorUsage: ProcessorUsage
    let jobs: WorkerJobs
    let pieces: PieceSender
    let authorizer: CallAuthorizer
    let diskWaits: DiskWaits
    let proposer: RequestProposer

    init(_ member: MemberState) {
        self.member = member
        let settings = member.settings.services
        recorder = RequestRecorder(settings)
        processorUsage = ProcessorUsage(clock: member.clock)
        jobs = WorkerJobs(processorUsage)
        admission = AdmissionControl(settings, continuations)
        pieces = PieceSender(member, admission, jobs)
        forwarder = LeaderForwarder(admission)
        proposals = ProposalTracker(settings, admission)
        reads = ReadIndexQueue(settings, recorder, continuations)
        authorizer = CallAuthorizer(member, reads, admission, jobs, continuations)
        diskWaits = DiskWaits(member, admission, continuations)
        proposer = RequestProposer(member, proposals, authorizer, admission, diskWaits, jobs, recorder, processorUsage, continuations)
    }
}
