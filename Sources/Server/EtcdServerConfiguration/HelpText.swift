// The texts of --help and --version. Their structure is etcd's, which operators know. The flags and their defaults come from
// the flag table.

package enum HelpText {
    /// Printed to standard error before the flags of --help, and after the message about a syntax error.
    package static let usage = """
        Usage:

          etcd [flags]
            Start an etcd server.

          etcd --version
            Show the version of etcd.

          etcd -h | --help
            Show this text and all flags.

          etcd --config-file
            Read all settings from a YAML or JSON file. Other flags and environment variables are then ignored.
            Durations in the file take a unit, as in 10m. A bare number means nanoseconds.

          etcd dev
            Start a cluster of three on this machine, for development and tests.

          etcd gateway
            Forward TCP connections to etcd servers.

          etcd grpc-proxy
            Serve the etcd API as a proxy, which has no data of its own.

        """

    /// The flags with their defaults, which --help prints to standard output.
    package static var flags: String {
        let defaults = ServerConfiguration()
        var text = ""
        for group in FlagDefinition.Group.allCases where group != .hidden {
            text += "\n\(group.rawValue):\n"
            for flag in FlagTable.all where flag.group == group {
                text += "  --\(flag.name) '\(flag.shownDefault ?? flag.text(in: defaults))'\n    \(flag.help)\n"
                if case .featureGates = flag.target {
                    for feature in FeatureGates.knownFeatures { text += "    \(feature)\n" }
                }
            }
        }
        return text + """

            CAUTION: unsafe flags can break the guarantees of the consensus protocol.

            """
    }

    /// The version whose behaviour this program has.
    package static let etcdVersion = "3.7.1"

    /// The compiler the program is built with.
    package static let swiftVersion = "6.3.1"

    #if arch(arm64)
    package static let architecture = "arm64"
    #else
    package static let architecture = "amd64"
    #endif

    /// The text of --version: etcd's four lines, which scripts read by position, and this project's version.
    package static func version(gitSHA: String) -> String {
        """
        etcd Version: \(etcdVersion)
        Git SHA: \(gitSHA)
        Swift Version: \(swiftVersion)
        Go OS/Arch: linux/\(architecture)
        swift-etcd Version: \(projectVersion)

        """
    }
}
