// What backups need of a bucket: to list, to read a range, to write a whole object, and to delete. All calls block.

package import EtcdBase

/// A request that has failed, even after the attempts that its cause allows. It says nothing about what the bucket holds.
package struct BucketError: Error, Sendable, Hashable, CustomStringConvertible {
    package let cause: String
    /// The method and the object; nil if none was tried.
    private let request: String?
    /// Whether the bucket has understood the request and forbids it.
    package let isRefusal: Bool

    package init(_ cause: String, request: String? = nil, isRefusal: Bool = false) {
        (self.cause, self.request, self.isRefusal) = (cause, request, isRefusal)
    }

    package var description: String { request.map { "\($0): \(cause)" } ?? cause }
}

package struct StoredObject: Sendable, Hashable {
    /// Without the prefix of the backup.
    package let name: String
    package let sizeBytes: UInt64
    /// By the bucket's clock, at the time of the listing; nil if the bucket does not say.
    package let age: Duration?

    package init(name: String, sizeBytes: UInt64, age: Duration? = nil) { (self.name, self.sizeBytes, self.age) = (name, sizeBytes, age) }
}

package struct ObjectListing: Sendable {
    /// In the order of their names.
    package var objects: [StoredObject]
    /// False if further objects follow.
    package var isComplete: Bool

    package init(objects: [StoredObject], isComplete: Bool) { (self.objects, self.isComplete) = (objects, isComplete) }
}

package struct ObjectRange: Sendable, Hashable {
    /// A range has at most this size, which bounds the memory of a request.
    package static let bytesMax: UInt64 = 8 << 20

    package let name: String
    /// Never empty, and within the object.
    package let bytes: Range<UInt64>
}

package protocol ObjectStore: Sendable {
    var url: String { get }
    /// The objects whose names begin with `prefix` and come after `name`. Those in folders below the backup's are left out.
    func list(prefix: String, after name: String, pagesMax: Int) throws(BucketError) -> ObjectListing
    /// Reads the ranges side by side.
    /// - Returns: nil for each object of which the bucket says that it does not exist.
    func read(_ ranges: [ObjectRange]) throws(BucketError) -> [Bytes?]
    /// The object appears whole, or not at all. It may also appear if this throws.
    /// - Parameter content: returns a range of the object.
    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws
    /// Deletes the objects side by side. Missing ones are no error.
    func remove(_ names: [String]) throws(BucketError)
}

extension ObjectStore {
    /// Whether a listing shows an object of this name and size.
    package func has(_ name: String, sizeBytes: UInt64) throws(BucketError) -> Bool {
        try list(prefix: name, after: "", pagesMax: 1).objects.contains { $0.name == name && $0.sizeBytes == sizeBytes }
    }
}
