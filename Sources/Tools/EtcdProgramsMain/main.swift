// etcd, etcdctl and etcdutl in one executable for images and packages, because they share most of their code. The name by which
// the executable is called selects the program; any other name runs etcd, unless the first argument names a program.

import Dispatch
import EtcdCommandLineKit
import EtcdProgram
import Etcdctl
import Etcdutl

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// The program that a word such as `/usr/local/bin/etcd` names. A flag such as `--data-dir=/var/lib/etcd` names none.
func program(namedBy word: String) -> String? {
    let name = word.split(separator: "/").last.map(String.init) ?? ""
    return !word.hasPrefix("-") && ["etcd", "etcdctl", "etcdutl"].contains(name) ? name : nil
}

// etcd's own image has no entrypoint, so commands for it begin with a program. Here they arrive as arguments of etcd.
let called = program(namedBy: Program.name) ?? "etcd"
let requested = called == "etcd" ? Program.arguments.first.flatMap { program(namedBy: $0) } : nil
let skipped = requested == nil ? 0 : 1

// No `await` here: it would create threads before etcd has blocked its signals.
switch requested ?? called {
case "etcdctl":
    let words = Array(Program.arguments.dropFirst(skipped))
    Task { exit(await Etcdctl.main(words)) }
    dispatchMain()
case "etcdutl":
    let words = Array(Program.commandLine.dropFirst(skipped + 1))
    Task { exit(await Etcdutl.main(words)) }
    dispatchMain()
default:
    // The author of such a command relies on etcd's default: the peer port, which checks no password, is on localhost.
    EtcdProgram.main(Array(Program.commandLine.dropFirst(skipped)), usesPeerDefaults: requested == nil)
}
