// Fuzz targets for what a restore reads beside the backup's own files: a bucket's XML, files with settings, and archives.

import EtcdBase
import EtcdFileIO
import EtcdRestore
import EtcdS3
import EtcdServerConfiguration
import EtcdSimulatedDisk

private func sample(_ wellFormed: [[UInt8]], _ input: UnsafeRawBufferPointer) -> [UInt8] {
    var choices = Choices(input)
    let kind = Int(choices.byte()) % (wellFormed.count + 1)
    return kind == wellFormed.count ? choices.remaining() : edited(wellFormed[kind], by: &choices)
}

func fuzzXML(_ input: UnsafeRawBufferPointer) {
    let text = "<?xml?><s3:List a=\"b\"><Contents><Key>a&amp;&#xe4;&#10;</Key><Owner/></Contents></s3:List>"
    _ = XMLElement(parsing: Bytes(sample([Array(text.utf8)], input)))
}

func fuzzAWSFiles(_ input: UnsafeRawBufferPointer) {
    let text = "[DEFAULT]\nregion: x\n[profile \"a b\"]\nkey = 'v' # note\n  more\ns3 =\n  style = path\n[a b]\nk=v"
    let file = try? AWSFile(Bytes(sample([Array(text.utf8)], input)), path: "file")
    for kind in ["profile", nil] { _ = try? file?.section(kind, "a b") }
}

func fuzzEnvironmentFiles(_ input: UnsafeRawBufferPointer) {
    let text = "[Member]\nexport ETCD_NAME=\"a\\\"\" # note\r\nAWS_REGION='x'\\\ny\nARGS=--name $A\n"
    _ = try? EnvironmentFile(sample([Array(text.utf8)], input), isExpected: true)
}

/// The first bytes of a database, in gzip and in zip.
private let archives: [[UInt8]] = [
    "H4sIAAAAAAACA2NgQAVvb/G8ZQIxBBjwAhaGUTASAAD3iAOAIAIAAA==",
    "UEsDBBQAAAAIAHkUIl73iAOAFwAAACACAAABAAAAYWNgQAVvb/G8ZQIxBBjwAhb80qNgmAAAUEsBAhQDFAAAAAgAeRQiXveIA4AX"
        + "AAAAIAIAAAEAAAAAAAAAAAAAAIABAAAAAGFQSwUGAAAAAAEAAQAvAAAANgAAAAAA",
].compactMap { (text: String) in Base64.decode(text)?.array }

func fuzzArchives(_ input: UnsafeRawBufferPointer) {
    let disk = SimulatedDisk(seed: 1)
    try? disk.open("file", .createOrTruncate).write(Bytes(sample(archives, input)), at: 0)
    _ = try? SnapshotFile("file", SilentHost(disk)).copy(to: nil) { _ in }
}
