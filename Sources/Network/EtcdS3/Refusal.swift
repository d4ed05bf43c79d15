// What each refusal of a bucket or of STS means. Documentation/Operations/Buckets.md says what follows from each kind.

import EtcdBackup

struct Refusal: Sendable {
    let scope: BucketError.Scope
    private let codes: Set<Substring>
    private let statuses: [Int]
    /// The likely cause; empty if the server's words say it.
    let hint: String

    private init(_ scope: BucketError.Scope, _ codes: String, _ statuses: [Int] = [], _ hint: String = "") {
        self.scope = scope
        self.codes = Set(codes.split(separator: " "))
        self.statuses = statuses
        self.hint = hint
    }

    /// A known code decides, and otherwise the status.
    init(status: Int, code: String) {
        self =
            Self.table.first { $0.codes.contains(code[...]) } ?? Self.table.first { $0.statuses.contains(status) }
            ?? Refusal(status >= 500 ? .passing : .setup, "")
    }

    static let archived: String = "InvalidObjectState"
    static let proxyPassword: String = "check the proxy's user and password in --backup-proxy-auth-file"

    private static let table: [Refusal] = [
        .init(
            .passing, "InternalError ServiceUnavailable RequestTimeout OperationAborted IncompleteBody IDPCommunicationError", [200, 408]),
        .init(.passing, "SlowDown Throttling ThrottlingException KMS.ThrottlingException RequestLimitExceeded TooManyRequests", [429]),
        .init(.passing, "BadDigest XAmzContentSHA256Mismatch ConditionalRequestConflict KMS.KMSInternalException"),
        .init(.object, archived, [], "the object is archived"),
        .init(
            .object,
            "KMS.DisabledException KMS.KMSInvalidStateException KMS.NotFoundException kms:KeyNotFound CloudKmsDisabledKey", [],
            "enable the object's KMS key, or cancel its deletion; new objects use the key in --backup-sse-kms-key-id"),
        .init(
            .object, "RetentionPolicyNotMet ObjectUnderActiveHold ObjectLocked ObjectLockedByBucketPolicy", [409, 412],
            "a lock or a retention policy may protect the object"),
        .init(.permission, "AccessDenied KMS.AccessDeniedException", [403, 405]),
        .init(
            .setup, "QuotaExceeded XMinioAdminBucketQuotaExceeded XMinioStorageFull", [507],
            "the bucket is full: give it more room, or restart with a lower --backup-keep"),
        .init(
            .setup, "InvalidAccessKeyId ExpiredToken InvalidToken TokenRefreshRequired", [401],
            "check the credentials, and that they belong to this server"),
        .init(.setup, "SignatureDoesNotMatch", [], "the secret key is wrong, or a proxy changes the Host header or the path"),
        .init(.setup, "RequestTimeTooSkewed", [], "check this machine's clock"),
        .init(.setup, "NoSuchBucket", [], "create the bucket, or check its name and AWS_ENDPOINT_URL"),
        .init(.setup, "", [404], "the endpoint in AWS_ENDPOINT_URL or the profile must be the server's own, without the bucket's name"),
        .init(.setup, "EntityTooLarge", [413], "the request is too large: the server, and any proxy before it, must take bodies of 8 MiB"),
        .init(.setup, "", [301, 302, 303, 307, 308], "a redirect is not followed: correct AWS_ENDPOINT_URL or AWS_REGION"),
        .init(.setup, "", [407], proxyPassword),
        .init(.setup, "NotImplemented", [501], "the server lacks a feature, such as that of --backup-sse"),
    ]
}

extension S3Call {
    /// What a policy has to allow.
    var permission: String {
        switch method {
        case "GET" where name != nil: "s3:GetObject, and kms:Decrypt for an object with a KMS key"
        case "GET": query["uploads"] == nil ? "s3:ListBucket" : "s3:ListBucketMultipartUploads"
        case "DELETE": query.isEmpty ? "s3:DeleteObject, and an object without a lock" : "s3:AbortMultipartUpload"
        default: "s3:PutObject, and the --backup-sse and the rights on its KMS key that the bucket's policy demands"
        }
    }
}
