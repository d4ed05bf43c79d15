// The compact forms of a catalog must give back what they were given.

import EtcdBase
import Testing

@testable import EtcdBackup

@Suite("Compact descriptions of logs")
struct LogRunTests {
    /// One file in about ten has something that a run cannot hold.
    private func logs(seed: UInt64) -> [LogSummary] {
        var random = SeededRandom(seed: seed)
        func isRare() -> Bool { Int.random(in: 0..<80, using: &random) == 0 }
        func step() -> UInt64 { isRare() ? 1 << 33 : .random(in: 0...3, using: &random) }
        var end = BackupPosition.newChain(.init(clusterID: 1, memberID: 2), term: 1, mark: .init(time: 1, index: 5, revision: 5))
        return (1...300).map { _ in
            if seed == 0 { end.sequence = 0 }
            if isRare() { end.isCorrupt.toggle() }
            let start = end
            end.index += step()
            end.sequence += 1
            end.term += isRare() ? 1 : 0
            end.mark = BackupMark(time: .random(in: -9...9, using: &random), index: end.index, revision: isRare() ? 0 : Int64(end.index))
            end.digest = BackupDigest(Bytes((0..<32).map { _ in UInt8.random(in: 0...255, using: &random) }))
            let name = BackupFileName.log(
                first: start.index + 1, last: end.index, previous: start.digest.number, isSealed: isRare(),
                tag: seed == 0 ? nil : isRare() ? 0 : random.next())
            let file = BackupFile(folder: "backup", name: name, sizeBytes: step(), mayBeArchived: isRare())
            return LogSummary(file: file, start: start, end: end, firstTime: end.mark.time.nonzero)
        }
    }

    @Test(arguments: 0...5 as ClosedRange<UInt64>)
    func runs(seed: UInt64) {
        let given = logs(seed: seed)
        var runs = [LogRun(given[0])]
        for log in given.dropFirst() where !runs[runs.count - 1].append(log) { runs.append(LogRun(log)) }
        let files = BackupLogFile.files(of: runs)
        #expect(files.map { LogSummary(file: $0.file, start: $0.start, end: $0.end, firstTime: $0.firstTime) } == given)
        #expect(
            zip(files, given).allSatisfy {
                $0.rank == ($1.start.index, $1.end.index, $1.start.sequence, $1.end.mark.time, $1.start.mark.time)
            })
        #expect(runs.count < given.count / 4)
    }

    @Test func listing() {
        let given = logs(seed: 1).map(\.file)
        var listing = BackupListing(in: "backup")
        for file in given.dropLast().reversed() {
            var object = file.object
            object.mayBeArchived = file.mayBeArchived
            listing.add(file.name, object)
        }
        listing.finish(adding: given)
        #expect(listing.count == given.count && Set(listing) == Set(given))
    }
}
