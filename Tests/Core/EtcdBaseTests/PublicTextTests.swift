// Texts that anyone may see: command lines without secrets, and redirects that stay on this server.

import EtcdBase
import EtcdGoCompatibility
import Testing

@Suite struct PublicTextTests {
    @Test(
        "redirects stay on this server, and their addresses contain no line breaks",
        arguments: [
            ("/health", "?serializable=true", "/health?serializable=true"), ("/a/\r\nSet-Cookie: x=1", "", "/a/%0D%0ASet-Cookie:%20x=1"),
            ("/\\evil.example/x", "", "/%5Cevil.example/x"), ("/a?b%", "?c=%0d", "/a%3Fb%25?c=%0d"), ("/ü", "?ü\t", "/%C3%BC?%c3%bc%09"),
            ("/$&+,/:;=@-_.~", "", "/$&+,/:;=@-_.~"),
        ])
    func redirections(path: String, query: String, location: String) {
        #expect(redirectLocation(path: Array(path.utf8), query: query[...]) == location)
    }

    @Test(
        "secrets on the command line are masked",
        arguments: [
            (
                ["etcd", "--name", "a", "--discovery-password", "p", "--name=b"],
                ["etcd", "--name", "a", "--discovery-password", "xxxxx", "--name=b"]
            ),
            (["--discovery-user=root:p", "-discovery-token=t"], ["--discovery-user=xxxxx", "-discovery-token=xxxxx"]),
            (["--discovery-password"], ["--discovery-password"]),
            (["--backup-to=gs://id:p/x", "--backup-proxy", "host:3128:u:p"], ["--backup-to=xxxxx", "--backup-proxy", "xxxxx"]),
            (
                ["--backup-to=s3://b/x", "--backup-to=/my backups", "--backup-proxy=http://host:3128"],
                ["--backup-to=s3://b/x", "--backup-to=/my backups", "--backup-proxy=http://host:3128"]
            ),
            (
                ["--x=https://u:p@a:1/b@c,http://b,http://v:q:r@d", "http://u@a", "a@b:c"],
                ["--x=https://u:xxxxx@a:1/b@c,http://b,http://v:xxxxx@d", "http://u@a", "a@b:c"]
            ),
        ])
    func secrets(arguments: [String], shown: [String]) {
        #expect(withoutSecrets(arguments) == shown)
    }
}
