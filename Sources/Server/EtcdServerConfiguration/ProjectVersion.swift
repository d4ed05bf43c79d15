// The number of this project's release. The tools that build images and packages read it from this file.

/// The version of swift-etcd itself. Clients and other members see etcd's version, from which they conclude what a member can do.
package let projectVersion = "1.0.0"
