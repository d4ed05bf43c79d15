// The objects of a backup in a bucket of AWS, or of any server that speaks its protocol.

import EtcdAdmission
package import EtcdBackup
package import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1
import Synchronization

package final class S3Store: ObjectStore {
    /// Gets what the user should know although the call goes on.
    package typealias Warning = @Sendable (_ message: String, _ cause: BucketError) -> Void

    private static let archiveClasses: [String?] = ["GLACIER", "DEEP_ARCHIVE"]
    /// S3 takes no more parts, so those of a very large object are larger than `ObjectRange.bytesMax`.
    private static let partsMax: UInt64 = 10_000
    /// More than any server stores. Sums of larger sizes could overflow.
    private static let objectBytesMax: UInt64 = 1 << 46
    /// An upload that is older belongs to no running member.
    private static let abandonedAfter: Duration = .seconds(24 * 3600)

    private let client: S3Client
    private let stopsLargeUploads: Atomic<Bool> = Atomic(false)

    /// Reads no file and sends no request, so mistakes in the settings show at the first call.
    package convenience init(_ url: BucketURL, environment: [String: String], access: BucketAccess, warn: @escaping Warning) {
        self.init(S3Client(url, environment: environment, access: access, host: SystemHost(), warn: warn))
    }

    init(_ client: S3Client) { self.client = client }

    package var url: String { client.url.description }

    /// Lets all further requests fail.
    package func stop() { client.isStopped.store(true, ordering: .releasing) }

    /// Aborts each upload in parts before its next part.
    package func stopLargeUploads() { stopsLargeUploads.store(true, ordering: .releasing) }

    /// - Returns: nil for a key outside the backup.
    private func name(ofKey key: String?) -> String? {
        guard let key, key.utf8.starts(with: client.url.prefix.utf8) else { return nil }
        return String(decoding: key.utf8.dropFirst(client.url.prefix.utf8.count), as: UTF8.self)
    }

    private static func age(of element: XMLElement?, at now: WallTime?) -> Duration? {
        guard let time = element.flatMap({ WallTime($0.text) }), let now else { return nil }
        return .nanoseconds(now.unixNanoseconds &- time.unixNanoseconds)
    }

    package func list(prefix: String, after start: String, pagesMax: Int, page: (ObjectListing) -> Void) throws(BucketError) {
        var call: S3Call = S3Call(method: "GET", root: "ListBucket")
        call.query = ["list-type": "2", "delimiter": "/", "prefix": client.url.prefix + prefix]
        if !start.isEmpty { call.query["start-after"] = client.url.prefix + start }
        var objectCount = 0
        // Of the tokens and the pages so far. The server chooses their sizes.
        var hashes: (tokens: Set<Int>, pages: Set<Int>) = ([], [])
        var emptyPages = 0
        // The newest files are the least likely to be archived, or to have a retired key.
        var newest: [StoredObject] = []
        defer { for object in newest { client.addWitness(object.name) } }
        while true {
            let reply = try client.send(call)
            let objects = try objects(in: reply, to: call)
            let folders = reply?.document?.all("CommonPrefixes").compactMap { name(ofKey: $0["Prefix"]?.text) } ?? []
            var listing = ObjectListing(objects: [], isComplete: reply?.document?["IsTruncated"]?.text != "true")
            // An empty page says nothing of the objects after it.
            if let last = objects.last?.name ?? folders.last, hashes.pages.insert(last.hashValue).inserted {
                listing.objects = objects
                listing.folders = folders
                objectCount += objects.count
                emptyPages = 0
            } else {
                emptyPages += 1
            }
            newest = Self.newestFiles(among: newest + listing.objects)
            page(listing)
            if listing.isComplete || hashes.pages.count >= pagesMax && objectCount > 0 { return }
            guard let token = reply?.document?["NextContinuationToken"]?.text, hashes.tokens.insert(token.hashValue).inserted else {
                throw client.failure(of: call, "the server cannot continue a listing, as ListObjectsV2 asks", scope: .setup)
            }
            for (count, limit, what) in [
                (objectCount, Limits.listedObjects, "objects"), (hashes.tokens.count, Limits.listedPages, "pages"),
                (emptyPages, Limits.emptyListedPages, "pages without a new object"),
            ] where count >= limit {
                throw client.failure(of: call, "the listing has not ended after \(limit) \(what)", scope: .setup)
            }
            (call.query["continuation-token"], call.query["start-after"]) = (token, nil)
        }
    }

    /// Two, because one may be the bad one.
    private static func newestFiles(among objects: [StoredObject]) -> [StoredObject] {
        let ordered: [StoredObject] = objects.reversed().sorted { $0.age ?? .zero < $1.age ?? .zero }
        return Array(ordered.lazy.filter { $0.sizeBytes > 0 && BackupFileName($0.name) != nil }.prefix(2))
    }

    private func objects(in reply: S3Reply?, to call: S3Call) throws(BucketError) -> [StoredObject] {
        let now = reply?.response.date
        return try (reply?.document?.all("Contents") ?? []).map { (entry) throws(BucketError) in
            guard let name = name(ofKey: entry["Key"]?.text), let size = entry["Size"].flatMap({ UInt64($0.text) }),
                size <= Self.objectBytesMax
            else { throw client.failure(of: call, "the listing has an entry without a valid size, or with another prefix") }
            var object = StoredObject(name: name, sizeBytes: size, age: Self.age(of: entry["LastModified"], at: now))
            object.mayBeArchived = Self.archiveClasses.contains(entry["StorageClass"]?.text)
            return object
        }
    }

    package func read(_ ranges: [ObjectRange]) throws(BucketError) -> [ObjectPart] {
        let answers = try client.send(ranges.map { S3Call(method: "GET", name: $0.name, range: $0.bytes, absence: "NoSuchKey") })
        if let served = answers.lastIndex(where: { (try? $0.get()) != nil }) { client.addWitness(ranges[served].name) }
        return answers.map { $0.map { $0?.response.body } }
    }

    package func remove(_ names: [String]) throws(BucketError) {
        for answer in try client.send(names.map { S3Call(method: "DELETE", name: $0, absence: "NoSuchKey") }) { _ = try answer.get() }
    }

    package func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws {
        if sizeBytes <= ObjectRange.bytesMax {
            _ = try client.send(S3Call(method: "PUT", name: name, body: content(0..<sizeBytes)))
            if sizeBytes > 0 { client.addWitness(name) }
            return
        }
        let opening: S3Call = S3Call(method: "POST", name: name, query: ["uploads": ""], root: "InitiateMultipartUpload")
        guard let id = try client.send(opening)?.document?["UploadId"]?.text else {
            throw client.failure(of: opening, "no upload has begun")
        }
        do {
            try writeParts(name, id: id, sizeBytes: sizeBytes, content: content)
        } catch {
            // `abortAbandonedUploads` finds it if this fails, too.
            try? abort(name, id: id)
            throw error
        }
    }

    private func writeParts(_ name: String, id: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws {
        let partBytes: UInt64 = max(ObjectRange.bytesMax, (sizeBytes + Self.partsMax - 1) / Self.partsMax)
        var parts: String = ""
        for (position, start) in stride(from: 0, to: sizeBytes, by: Int(partBytes)).enumerated() {
            var call: S3Call = S3Call(method: "PUT", name: name, query: ["uploadId": id, "partNumber": "\(position + 1)"])
            // Logs are small enough to be finished.
            if stopsLargeUploads.load(ordering: .acquiring), sizeBytes - start > 3 * partBytes {
                throw client.failure(of: call, "the member stops")
            }
            call.body = try content(start..<min(sizeBytes, start + partBytes))
            let tag: String = try client.send(call)?.response.headers.first(name: "ETag") ?? ""
            parts += "<Part><PartNumber>\(position + 1)</PartNumber><ETag>\(XMLElement.escaped(tag))</ETag></Part>"
        }
        var call: S3Call = S3Call(method: "POST", name: name, query: ["uploadId": id], root: "CompleteMultipartUpload")
        call.body = Bytes("<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\(parts)</CompleteMultipartUpload>")
        // Joining the parts can take minutes. If its response was lost, the upload is gone and the object is there.
        (call.extraSilence, call.absence) = (.seconds(20) + .seconds(sizeBytes >> 23), "NoSuchUpload")
        if try client.send(call) == nil, try !has(name, sizeBytes: sizeBytes) { throw client.failure(of: call, "the upload was aborted") }
    }

    private func abort(_ name: String, id: String) throws(BucketError) {
        _ = try client.send(S3Call(method: "DELETE", name: name, query: ["uploadId": id], absence: "NoSuchUpload"))
    }

    /// Aborts the uploads in parts that crashed members have left, up to a thousand in one call.
    /// - Parameter isOwn: whether a name is that of a backup's file.
    package func abortAbandonedUploads(isOwn: (String) -> Bool) throws(BucketError) {
        let query: [String: String] = ["uploads": "", "prefix": client.url.prefix]
        let reply: S3Reply? = try client.send(
            S3Call(method: "GET", query: query, root: "ListMultipartUploads", absence: "NoSuchUpload"))
        for upload in reply?.document?.all("Upload") ?? [] {
            guard let name = name(ofKey: upload["Key"]?.text), isOwn(name), let id = upload["UploadId"]?.text,
                let age = Self.age(of: upload["Initiated"], at: reply?.response.date), age > Self.abandonedAfter
            else { continue }
            try abort(name, id: id)
        }
    }
}
