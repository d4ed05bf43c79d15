// Chooses among the peer URLs of a member.

import EtcdHTTPClient

/// The URLs of one member, one of which is in use until it fails.
struct URLPicker {
    private(set) var urls: [PeerURL]
    private var position = 0

    init(_ urls: [PeerURL]) {
        precondition(!urls.isEmpty)
        self.urls = urls
    }

    var picked: PeerURL { urls[position] }

    /// Switches to the next URL, unless another request has already done so.
    mutating func failed(_ url: PeerURL) {
        if url == picked { position = (position + 1) % urls.count }
    }

    mutating func update(_ urls: [PeerURL]) {
        self = URLPicker(urls)
    }
}
