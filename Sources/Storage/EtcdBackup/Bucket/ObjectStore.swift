// What backups need of a bucket: to list, to read a range, to write a whole object, and to delete. All calls block.

package import EtcdBase

/// A request that has failed, even after the attempts that its cause allows. It says nothing about what the bucket holds.
package struct BucketError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Scope: Sendable {
        case passing
        /// Other objects may be served.
        case object
        /// Other kinds of requests may be served.
        case permission
        /// Somebody has to change a setting, or make room.
        case setup
    }

    package let cause: String
    /// The method and the object; nil if none was tried.
    private let request: String?
    package let scope: Scope

    package init(_ cause: String, request: String? = nil, scope: Scope = .passing) {
        (self.cause, self.request, self.scope) = (cause, request, scope)
    }

    /// Whether the bucket has understood the request and forbids it.
    package var isRefusal: Bool { scope == .object || scope == .permission }
    package var description: String { request.map { "\($0): \(cause)" } ?? cause }
}

package struct StoredObject: Sendable, Hashable {
    /// Without the prefix of the backup.
    package let name: String
    package let sizeBytes: UInt64
    /// By the bucket's clock, at the time of the listing; nil if the bucket does not say.
    package let age: Duration?
    /// Its class stays while a copy from the archive can be read.
    package var mayBeArchived: Bool = false

    package init(name: String, sizeBytes: UInt64, age: Duration? = nil) { (self.name, self.sizeBytes, self.age) = (name, sizeBytes, age) }
}

package struct ObjectListing: Sendable {
    package var objects: [StoredObject]
    /// False if further objects follow.
    package var isComplete: Bool
    /// The folders below the backup's, each with its slash.
    package var folders: [String] = []

    package init(objects: [StoredObject], isComplete: Bool) { (self.objects, self.isComplete) = (objects, isComplete) }
}

package struct ObjectRange: Sendable, Hashable {
    /// A range has at most this size, which bounds the memory of a request.
    package static let bytesMax: UInt64 = 8 << 20

    package let name: String
    /// Never empty, and within the object.
    package let bytes: Range<UInt64>

    static func firstByte(of name: String) -> ObjectRange { ObjectRange(name: name, bytes: 0..<1) }
}

/// Nil if the bucket says that the object does not exist. The error is a refusal, or a failure that lasts while other objects are served.
package typealias ObjectPart = Result<Bytes?, BucketError>

package protocol ObjectStore: Sendable {
    var url: String { get }
    /// The objects whose names begin with `prefix` and come after `name`. Those in folders below the backup's are left out.
    func list(prefix: String, after name: String, pagesMax: Int, page: (ObjectListing) -> Void) throws(BucketError)
    /// Reads the ranges side by side.
    func read(_ ranges: [ObjectRange]) throws(BucketError) -> [ObjectPart]
    /// The object appears whole, or not at all. It may also appear if this throws.
    /// - Parameter content: returns a range of the object.
    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws
    /// Deletes the objects side by side. Missing ones are no error.
    func remove(_ names: [String]) throws(BucketError)
}

extension ObjectStore {
    /// Joins the pages, and orders their objects by name.
    package func list(prefix: String, after name: String, pagesMax: Int) throws(BucketError) -> ObjectListing {
        var all = ObjectListing(objects: [], isComplete: false)
        try list(prefix: prefix, after: name, pagesMax: pagesMax) { page in
            all.objects += page.objects
            all.isComplete = page.isComplete
        }
        all.objects.sort { $0.name < $1.name }
        return all
    }

    /// The object must not be empty.
    package func firstByte(of name: String) throws(BucketError) -> ObjectPart { try read([.firstByte(of: name)])[0] }

    /// Whether a listing shows an object of this name and size.
    package func has(_ name: String, sizeBytes: UInt64) throws(BucketError) -> Bool {
        try list(prefix: name, after: "", pagesMax: 1).objects.contains { $0.name == name && $0.sizeBytes == sizeBytes }
    }
}
