// Detects the address at which other machines reach this one: the IPv4 address of the interface that the default route uses. No
// other file of this module accesses the system; `ConfigurationReader` gets the result as an argument.
import Glibc

extension DefaultHost {
    /// Destination and mask of a default route.
    private static let all = "00000000"
    private static let destinationColumn = 1
    private static let maskColumn = 7
    /// The largest part of a routing table that is read. Normally a table has only a few lines.
    private static let routeBytesMaximum = 1 << 20

    /// Reads the routing table and the interfaces of the running system.
    package static func detect() -> DefaultHost {
        let interfaces = interfacesOfDefaultRoutes(routingTable())
        for interface in interfaces {
            if let address = address(of: interface, family: AF_INET) { return .address(address) }
        }
        return .failed(interfaces.isEmpty ? "could not find default route" : "could not find default host")
    }

    private static func routingTable() -> String {
        let descriptor = open("/proc/net/route", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return "" }
        defer { close(descriptor) }
        var content: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4096)
        while content.count < routeBytesMaximum {
            let count = read(descriptor, &chunk, chunk.count)
            if count <= 0 { break }
            content.append(contentsOf: chunk.prefix(count))
        }
        return String(decoding: content, as: UTF8.self)
    }

    /// - Parameter table: the content of `/proc/net/route`.
    static func interfacesOfDefaultRoutes(_ table: String) -> [String] {
        table.split(separator: "\n").dropFirst().compactMap { line in
            let columns = line.split(whereSeparator: \.isWhitespace)
            // A VPN may add the route 0.0.0.0/1, which has the destination of the default route, but another mask.
            guard columns.count > maskColumn, columns[destinationColumn] == all, columns[maskColumn] == all else { return nil }
            return String(columns[0])
        }
    }

    private static func address(of interface: String, family: Int32) -> String? {
        var first: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&first) == 0 else { return nil }
        defer { freeifaddrs(first) }
        var entry = first
        while let current = entry {
            entry = current.pointee.ifa_next
            guard let socketAddress = current.pointee.ifa_addr, Int32(socketAddress.pointee.sa_family) == family,
                String(cString: current.pointee.ifa_name) == interface
            else { continue }
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let length = socklen_t(MemoryLayout<sockaddr_in>.size)
            if getnameinfo(socketAddress, length, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0 {
                return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
            }
        }
        return nil
    }
}
