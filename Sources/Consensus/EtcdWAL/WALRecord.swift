// One record of the log: the protobuf message `walpb.Record`, decoded without copying its data.

import EtcdBase
import EtcdRaftMessages
import EtcdWireFormat

/// The field numbers of `walpb.Record`.
enum RecordField {
    static let type = 1
    static let checksum = 2
    static let data = 3
}

struct WALRecord: Equatable {
    /// The recorded type. It may be an unknown one, because the checksum does not cover it.
    var type: Int64 = 0
    /// The rolling checksum after this record.
    var checksum: UInt32 = 0
    var data = Bytes()

    private init() {}

    init(decoding bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case RecordField.type: type = try reader.int64(field)
            case RecordField.checksum: checksum = UInt32(truncatingIfNeeded: try reader.uint64(field))
            case RecordField.data: data = try reader.bytes(field)
            default: try reader.skip(field)
            }
        }
    }

    /// Whether a record of this size can begin with these bytes, which may end anywhere.
    static func canBegin(with bytes: Bytes, size: UInt64) -> Bool {
        var reader = WireReader(bytes)
        do throws(WireError) {
            for number in RecordField.type...RecordField.data {
                guard let field = try reader.next() else { return true }
                guard field.number == number else { return false }
                let value = try reader.varint()
                let headSize = UInt64(bytes.count - reader.rest.count)
                if headSize >= size { return headSize == size }
                if number == RecordField.data { return value == size - headSize }
            }
        } catch {
            return error == .truncated
        }
        return false
    }

    /// Decodes the record at the front of `bytes` without knowing its length. A record ends with its data field, as all
    /// writers encode it. Returns the record and its size, or nil if there is no record.
    static func atFront(of bytes: Bytes) -> (record: WALRecord, size: Int)? {
        var record = WALRecord()
        var reader = WireReader(bytes)
        do throws(WireError) {
            guard let first = try reader.next(), first.number == RecordField.type else { return nil }
            record.type = try reader.int64(first)
            guard let second = try reader.next(), second.number == RecordField.checksum else { return nil }
            record.checksum = UInt32(truncatingIfNeeded: try reader.uint64(second))
            if record.type != WALRecordType.crc.rawValue {
                guard let third = try reader.next(), third.number == RecordField.data else { return nil }
                record.data = try reader.bytes(third)
            }
        } catch {
            return nil
        }
        return (record, bytes.count - reader.rest.count)
    }
}
