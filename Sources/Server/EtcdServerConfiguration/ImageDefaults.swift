// Defaults that a container image or a systemd unit provides. They cannot be ordinary flags or ETCD_ variables: etcd refuses to
// start if a setting is given both as a flag and as a variable, and the user may choose either.

import EtcdGoCompatibility
import EtcdServerLog

/// The settings of the variable `SWIFT_ETCD_DEFAULTS`: groups separated by semicolons, each of settings separated by spaces,
/// such as `data-dir=/var/lib/etcd; listen-client-urls=http://0.0.0.0:2379 advertise-client-urls=http://localhost:2379`.
///
/// A group applies only if the user set none of its settings, by flag or by variable. A user who sets the address to listen on
/// must therefore also set the address to advertise, as in etcd without these defaults. If there is a configuration file, no
/// group applies.
struct ImageDefaults {
    static let variable = "SWIFT_ETCD_DEFAULTS"

    struct Setting {
        let flag: FlagDefinition
        let value: String
    }

    let groups: [[Setting]]

    init(_ text: String) throws(ConfigurationError) {
        var groups: [[Setting]] = []
        for group in text.split(separator: ";") {
            var settings: [Setting] = []
            for word in group.split(separator: " ") {
                let parts = word.split(separator: "=", maxSplits: 1)
                guard parts.count == 2, let flag = FlagTable.byName[String(parts[0])] else {
                    throw ConfigurationError(
                        "\(Self.variable): \(goQuoted(String(word))) is not a setting of the form name=value"
                    )
                }
                settings.append(Setting(flag: flag, value: String(parts[1])))
            }
            groups.append(settings)
        }
        self.groups = groups
    }

    /// Where the defaults would let clients connect, whether or not they apply. Nil outside an image.
    static func clientListener(in environment: [String: String]) -> String? {
        (try? ImageDefaults(environment[variable] ?? ""))?.groups.joined().first { $0.flag.name == "listen-client-urls" }?.value
    }

    /// The settings of the groups that apply.
    /// - Parameter explicit: the names of the flags that the user set.
    func settings(beside explicit: Set<String>) -> [Setting] {
        groups.filter { group in !group.contains { explicit.contains($0.flag.name) } }.flatMap { $0 }
    }
}

extension ServerConfiguration {
    /// The environment without the group of image defaults that opens the peer port.
    package static func withoutPeerDefaults(_ environment: [String: String]) -> [String: String] {
        var environment = environment
        environment[ImageDefaults.variable] = environment[ImageDefaults.variable].map { text in
            let groups = text.split(separator: ";").filter { group in
                !group.split(separator: " ").contains { $0.hasPrefix("listen-peer-urls=") }
            }
            return groups.joined(separator: ";")
        }
        return environment
    }
}
