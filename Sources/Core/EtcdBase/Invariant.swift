// Rules that a type keeps between its calls. Each `checkInvariants` lists them, and the simulator calls it after every step.
//
// These are no assertions: they also hold in optimised builds, and they may take long, because no server runs them.

package struct BrokenInvariant: Error, Sendable {
    package let rule: String
}

/// - Parameter rule: a sentence that says what `holds` means.
package func invariant(_ rule: StaticString, _ holds: Bool) throws(BrokenInvariant) {
    if !holds { throw BrokenInvariant(rule: rule.description) }
}
