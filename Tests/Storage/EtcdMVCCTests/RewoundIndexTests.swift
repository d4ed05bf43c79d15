import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("A key index that is newer than its database")
struct RewoundIndexTests {
    @Test("it gives the keys and leases of each earlier commit", arguments: UInt64(1)...5)
    func earlierCommits(seed: UInt64) throws {
        var (random, options) = (SeededRandom(seed: seed), DatabaseOptions())
        options.growStepBytes = 1 << 15
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: seed), options: options)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var states: [ReadTransaction] = []
        for round in 1...40 {
            store.begin()
            let key = Bytes("key-\(random.next() % 6)")
            if random.next() % 4 == 0 {
                _ = store.deleteRange(KeyRange(key: key), in: &backend)
            } else {
                store.put(key, value: Bytes("\(round)"), lease: LeaseID(random.next() % 3), to: &backend)
            }
            _ = store.end()
            if round == 20, seed > 1 { try store.compact(store.currentRevision - 2, in: &backend) }
            _ = store.compactionSlice(in: &backend, rowsMax: 3)
            let result = try committer.commit(backend.seal().map { [$0] } ?? [])
            backend.committed(through: result.through, reader: result.reader)
            states.append(result.reader)
        }
        var newest = Store()
        let leases = try newest.restore(backend.fileReader)
        var blocks: [Bytes] = []
        store.encodeIndex(lease: { key in leases.first { $0.key == Bytes(copying: key) }?.lease }) {
            blocks.append($0)
            return true
        }
        for state in states {
            var rest = blocks[...]
            var rewound = Store()
            var read = Store()
            let found = try rewound.restore(state, isSameHistory: true, newerIndex: { rest.popFirst() })
            let (expected, isSame) = (try read.restore(state), rewound.hasSameKeys(as: read))
            #expect(isSame && found?.map { "\($0)" }.sorted() == expected.map { "\($0)" }.sorted())
            // Only the file says where its history ends.
            let (end, doubted) = (rewound.currentRevision, rewound.unconfirmedRevisions)
            if seed == 1 { #expect(doubted == (end < store.currentRevision ? [end...end] : [])) }
        }
    }
}
