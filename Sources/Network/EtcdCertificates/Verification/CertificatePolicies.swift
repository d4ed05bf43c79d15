// Certificate policies and their constraints (RFC 5280, sections 4.2.1.4, 4.2.1.5, 4.2.1.11, 4.2.1.14 and 6.1).
//
// etcd asks for no particular policy. Only an authority can require that some policy holds for a whole chain. It is enough to know
// the lowest level of the RFC's tree for that, so the tree is not built.

struct CertificatePolicies: Sendable {
    /// An encoded object identifier.
    private typealias Policy = ArraySlice<UInt8>

    /// 2.5.29.32.0
    private static let anyPolicy: Policy = [0x55, 0x1D, 0x20, 0x00]

    private var asserted: Set<Policy> = []
    /// The subject's policies that stand for a policy of the issuer.
    private var mappings: [Policy: Set<Policy>] = [:]
    /// How many certificates may follow before each restriction takes effect.
    private var requireExplicitPolicy: Int64?
    private var inhibitPolicyMapping: Int64?
    var inhibitAnyPolicy: Int64?

    init() {}

    mutating func readPolicies(_ element: DERElement) throws {
        for policy in try element.children() {
            guard asserted.insert(try policy.inner(.sequence).objectIDBytes()).inserted else { throw MalformedElement() }
        }
    }

    mutating func readMappings(_ element: DERElement) throws {
        for mapping in try element.children() {
            var pair = try mapping.children()
            let (issuer, subject) = (try pair.next().content(.objectID), try pair.next().content(.objectID))
            mappings[issuer, default: []].insert(subject)
        }
    }

    mutating func readConstraints(_ element: DERElement) throws {
        var fields = try element.children()
        requireExplicitPolicy = try fields.next(if: .primitive(0))?.integer(.primitive(0))
        inhibitPolicyMapping = try fields.next(if: .primitive(1))?.integer(.primitive(1))
    }

    /// - Parameter chain: from the leaf to the anchor. The anchor's own policies and constraints do not count, as in the RFC and in Go.
    static func areMet(by chain: [ParsedCertificate]) -> Bool {
        guard chain.count > 1 else { return true }
        var (untilExplicit, untilNoMapping, untilNoAny) = (Int64(chain.count), Int64(chain.count), Int64(chain.count))
        // The policies that the next certificate can continue; nil after a certificate without policies.
        var expected: Set<Policy>? = [anyPolicy]
        for (depth, certificate) in chain.dropLast().enumerated().reversed() {
            let own = certificate.extensions.policies
            let allowsAny = untilNoAny > 0 || depth > 0 && certificate.isSelfIssued
            expected = expected.flatMap { own.continuing($0, allowsAny: allowsAny) }
            if depth == 0 { break }
            if let valid = expected {
                if untilNoMapping == 0 {
                    expected = valid.subtracting(own.mappings.keys)
                } else {
                    if own.mappings.contains(where: { $0.key == anyPolicy || $0.value.contains(anyPolicy) }) { return false }
                    let mapped = own.mappings.filter { valid.contains($0.key) || valid.contains(anyPolicy) }
                    expected = valid.subtracting(mapped.keys).union(mapped.values.joined())
                }
            }
            func countDown(_ counter: inout Int64, limit: Int64?) {
                if !certificate.isSelfIssued { counter = max(0, counter - 1) }
                if let limit, limit >= 0 { counter = min(counter, limit) }
            }
            countDown(&untilExplicit, limit: own.requireExplicitPolicy)
            countDown(&untilNoMapping, limit: own.inhibitPolicyMapping)
            countDown(&untilNoAny, limit: own.inhibitAnyPolicy)
        }
        let isPolicyRequired = untilExplicit <= 1 || chain[0].extensions.policies.requireExplicitPolicy == 0
        return !isPolicyRequired || expected?.isEmpty == false
    }

    /// The policies that hold down to this certificate; nil if it has none.
    private func continuing(_ expected: Set<Policy>, allowsAny: Bool) -> Set<Policy>? {
        guard !asserted.isEmpty else { return nil }
        let named = asserted.filter { $0 != Self.anyPolicy && (expected.contains($0) || expected.contains(Self.anyPolicy)) }
        return allowsAny && asserted.contains(Self.anyPolicy) ? named.union(expected) : named
    }
}
