// Bitnami's image enables authentication if a variable has root's password. People put our image into such Compose files, and would get a
// member that serves everybody. Outside our image, Bitnami's own scripts may be about to use the variable.

extension ServerConfiguration {
    /// The name of such a variable, if one is set in our image.
    static func passwordVariable(in environment: [String: String]) -> String? {
        guard ImageDefaults.clientListener(in: environment) != nil else { return nil }
        return ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"].first { !environment[$0, default: ""].isEmpty }
    }

    /// Why a member without data must not start; nil if it may. The refusal comes before the data, on which a password file has no effect.
    package var refusalOfNewClusterWithoutPassword: String? {
        guard [.new, .auto].contains(cluster.initialClusterState), cluster.rootPasswordFile.isEmpty else { return nil }
        var settings: String = "ETCD_INITIAL_ROOT_PASSWORD_FILE=FILE ETCD_INITIAL_CLUSTER_STATE=auto"
        if !isSet("initial-cluster"), !isSet("initial-advertise-peer-urls"), let url = listen.peerURLs.first, url.hostname == "localhost" {
            // The state alone would open the peer port, which checks no password.
            settings += " ETCD_INITIAL_CLUSTER=\(name)=\(url) ETCD_LISTEN_PEER_URLS=\(url)"
        }
        return refusal("Put the password into a FILE, and replace the variable with \(settings) (or their keys in a --config-file)")
    }

    /// Why a member whose data have no authentication must not serve clients; nil if it may.
    package var refusalOfDataWithoutPassword: String? {
        refusal("Start the member without it where only you can reach it, and run: etcdctl user add root && etcdctl auth enable")
    }

    private func refusal(_ remedy: String) -> String? {
        auth.passwordVariable.map {
            "\($0) asks for a password, but only Bitnami's image reads it, so anybody could use this member. \(remedy)"
        }
    }
}
