"""Generates chains of certificates from seeds: a valid chain, and up to three changes to it.

Certificates are encoded here, because libraries refuse to write many of them. A seed fixes everything but the keys, which all chains
share, and dates are decades away, so a verdict holds in every run. Each chain has names and serial numbers of its own, so the anchors
of many chains fit into one trusted file.

Left out, because we differ from Go there: a leaf whose keyUsage lacks digitalSignature, which BoringSSL refuses.
"""

import dataclasses
import functools
import ipaddress
import random
import ssl

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

# DER


def der(tag, *parts):
    body = b"".join(parts)
    size = len(body).to_bytes(max(1, (len(body).bit_length() + 7) // 8))
    return bytes([tag]) + (size if len(body) < 128 else bytes([0x80 + len(size)]) + size) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value, tag=2):
    return der(tag, value.to_bytes(value.bit_length() // 8 + 1))


def oid(text):
    first, second, *rest = map(int, text.split("."))
    body = b""
    for number in [first * 40 + second, *rest]:
        shifts = range(max(0, number.bit_length() - 1) // 7 * 7, -1, -7)
        body += bytes(number >> shift & 0x7F | (0x80 if shift else 0) for shift in shifts)
    return der(6, body)


def new_year(year):
    return der(0x17, b"%02d0101000000Z" % (year % 100)) if year < 2050 else der(0x18, b"%d0101000000Z" % year)


TRUE, NULL = der(1, b"\xff"), der(5)

# Keys and signatures

KEYS = ("p256-a", "p256-b", "p256-c", "p256-d")
OTHER_KEYS = ("rsa-2048", "rsa-1024", "p384", "p521", "ed25519")
HASHES = {"sha1": hashes.SHA1(), "sha256": hashes.SHA256(), "sha384": hashes.SHA384(), "sha512": hashes.SHA512()}


@functools.cache
def private_key(name):
    if name.startswith("rsa"):
        return rsa.generate_private_key(65537, int(name[4:]))
    if name == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    return ec.generate_private_key({"p256": ec.SECP256R1, "p384": ec.SECP384R1, "p521": ec.SECP521R1}[name[:4]]())


def signer(key_name, hash_name="sha256", salt=None):
    """The encoded algorithm, and a function that signs. With a length of `salt`, RSA keys sign with PSS."""
    key, digest = private_key(key_name), HASHES[hash_name]
    if key_name == "ed25519":
        return sequence(oid("1.3.101.112")), key.sign
    if not key_name.startswith("rsa"):
        number = {"sha1": "1", "sha256": "3.2", "sha384": "3.3", "sha512": "3.4"}[hash_name]
        return sequence(oid(f"1.2.840.10045.4.{number}")), lambda data: key.sign(data, ec.ECDSA(digest))
    if salt is None:
        number = {"sha1": 5, "sha256": 11, "sha384": 12, "sha512": 13}[hash_name]
        return sequence(oid(f"1.2.840.113549.1.1.{number}"), NULL), lambda data: key.sign(data, padding.PKCS1v15(), digest)
    named = sequence(oid("2.16.840.1.101.3.4.2." + {"sha256": "1", "sha384": "2"}[hash_name]), NULL)
    parameters = sequence(der(0xA0, named), der(0xA1, sequence(oid("1.2.840.113549.1.1.8"), named)), der(0xA2, integer(salt)))
    scheme = padding.PSS(padding.MGF1(digest), salt)
    return sequence(oid("1.2.840.113549.1.1.10"), parameters), lambda data: key.sign(data, scheme, digest)


# Certificates

BASIC_CONSTRAINTS, KEY_USAGE, EXTENDED_USAGE, NAMES, NAME_CONSTRAINTS = "2.5.29.19", "2.5.29.15", "2.5.29.37", "2.5.29.17", "2.5.29.30"
POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY_POLICY = "2.5.29.32", "2.5.29.33", "2.5.29.36", "2.5.29.54"
USAGES = {"server": "1.3.6.1.5.5.7.3.1", "client": "1.3.6.1.5.5.7.3.2", "mail": "1.3.6.1.5.5.7.3.4", "any": "2.5.29.37.0", "odd": "2.999.7"}
POLICY = {"one": "2.999.1", "two": "2.999.2", "any": "2.5.29.32.0"}
STRING_TYPES = {
    "UTF8String": (0x0C, "utf-8"), "PrintableString": (0x13, "ascii"), "IA5String": (0x16, "ascii"), "NumericString": (0x12, "ascii"),
    "T61String": (0x14, "latin-1"), "BMPString": (0x1E, "utf-16-be"),
}
USERS = ("alice", "Alice", "bob", "jürgen", "李", "4711", "*.a_b")
VALID, EXPIRED, FUTURE = (2020, 2120), (2001, 2002), (2110, 2120)


def name(organization, common_names):
    attributes = [("2.5.4.10", der(0x0C, organization.encode()))]
    attributes += [("2.5.4.3", der(STRING_TYPES[kind][0], text.encode(STRING_TYPES[kind][1]))) for text, kind in common_names]
    return sequence(*(der(0x31, sequence(oid(kind), value)) for kind, value in attributes))


def general_name(text):
    """A DNS name, or `ip:` and an address or network, or `mail:` or `uri:` and such a name."""
    kind, _, value = text.partition(":")
    if kind != "ip":
        return der({"mail": 0x81, "uri": 0x86}[kind], value.encode()) if value else der(0x82, text.encode())
    if "/" in value:
        network = ipaddress.ip_network(value)
        return der(0x87, network.network_address.packed, network.netmask.packed)
    return der(0x87, ipaddress.ip_address(value).packed)


def key_usage(bits):
    return True, der(3, bytes([(bits & -bits).bit_length() - 1, bits]))


def extended_usage(*usages):
    return False, sequence(*(oid(USAGES[usage]) for usage in usages))


@dataclasses.dataclass(eq=False)
class Certificate:
    organization: str
    common_names: list
    key: str
    serial: int
    issuer: "Certificate | None" = None
    # The pairs (is critical, value) by their identifiers. Without any, the certificate has version 1.
    extensions: dict = dataclasses.field(default_factory=dict)
    years: tuple = VALID
    signature: tuple = ("sha256", None)
    is_forged: bool = False

    @property
    def subject(self):
        return name(self.organization, self.common_names)

    @functools.cached_property
    def pem(self):
        """Encoded once, because signatures are random, and a leaf that is trusted must equal the one that is presented."""
        issuer = self.issuer or self
        algorithm, sign = signer(issuer.key, *self.signature)
        key = private_key(self.key).public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
        extensions = [sequence(oid(kind), TRUE * critical, der(4, value)) for kind, (critical, value) in self.extensions.items()]
        body = sequence(
            der(0xA0, integer(2)) * bool(extensions), integer(self.serial), algorithm, issuer.subject, sequence(*map(new_year, self.years)),
            self.subject, key, der(0xA3, sequence(*extensions)) * bool(extensions))
        return ssl.DER_cert_to_PEM_cert(sequence(body, algorithm, der(3, b"\0", sign(body + b"x" * self.is_forged))))


@functools.cache
def key_pem(key_name):
    encoding, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    return private_key(key_name).private_bytes(encoding, form, serialization.NoEncryption()).decode()


def revocation_list(serials):
    algorithm, sign = signer(KEYS[0])
    entries = sequence(*(sequence(integer(serial), new_year(2020)) for serial in [1, *serials]))
    body = sequence(integer(1), algorithm, name("revocations", []), *map(new_year, VALID), entries)
    return sequence(body, algorithm, der(3, b"\0", sign(body)))


# Chains


class Chain:
    """What one side presents (`presented`, the leaf first), and what the other trusts (`anchors`) and has revoked (`revoked`).

    `role` is "client" or "server"; a server is dialled as `host`. `traits` describes the chain, where 0 is the leaf, 1 its issuer,
    and so on.
    """

    def __init__(self, role, seed):
        self.role, self.seed, self.random = role, seed, random.Random(f"{role}-{seed}")
        self.traits, self.revoked, self.serial = [], [], seed * 1000 + 100
        self.host = self.random.choice(["localhost", "127.0.0.1"])
        self.path = []
        length = self.random.choice([1] + [2] * 4 + [3] * 6 + [4] * 3)
        for level in reversed(range(length)):
            usual = {BASIC_CONSTRAINTS: (True, sequence(TRUE)), KEY_USAGE: key_usage(0x06)} if level else {
                EXTENDED_USAGE: extended_usage("server", "client"),
                NAMES: (False, sequence(general_name("localhost"), general_name("ip:127.0.0.1")))}
            common_name = f"ca{level}" if level else "alice"
            issuer = self.path[0] if self.path else None
            self.path.insert(0, Certificate(f"chain {seed}", [(common_name, "UTF8String")], KEYS[level], self.next_serial(), issuer, usual))
        self.leaf, top = self.path[0], length - 1
        self.anchor_level = self.random.choice([top] * 6 + [max(1, top - 1)] * 3 + [0]) if top else 0
        self.anchors, self.presented = [self.path[self.anchor_level]], self.path[:max(1, self.random.choice([self.anchor_level, top]))]
        self.note(f"{length} certificates, {len(self.presented)} presented, {self.anchor_level} trusted")
        changes = [
            self.dates, self.extended_usages, self.key_usages, self.basic_constraints, self.path_length, self.name_constraints,
            self.name_constraints, self.policies, self.policies, self.unknown_extension, self.algorithms, self.algorithms, self.candidates,
            self.candidates, self.presentation, self.forgery, self.version_1, self.auto_tls,
        ] + ([self.common_name] * 3 + [self.revocation] if role == "client" else [self.names] * 5)
        for change in self.random.sample(changes, self.random.choice([1, 1, 2, 2, 3])):
            change()

    def __str__(self):
        return f"{self.role} {self.seed}" + (f" as {self.host}" if self.role == "server" else "") + ": " + "; ".join(self.traits)

    def note(self, trait):
        self.traits.append(trait)

    def next_serial(self):
        self.serial += 1
        return self.serial

    def pick(self, lowest=0):
        """A level and its certificate. A chain of one certificate only has its leaf to offer."""
        level = self.random.randrange(min(lowest, len(self.path) - 1), len(self.path))
        return level, self.path[level]

    def some(self, values, most=2):
        return self.random.sample(list(values), self.random.randint(1, most))

    def dates(self):
        level, certificate = self.pick()
        certificate.years = self.random.choice([EXPIRED, FUTURE, (1960, 9999), (2020, 2119)])
        self.note(f"{level} valid in {certificate.years}")

    def extended_usages(self):
        level, certificate = self.pick()
        usages = self.some(USAGES) if self.random.random() < 0.85 else []
        certificate.extensions.pop(EXTENDED_USAGE, None)
        if usages:
            certificate.extensions[EXTENDED_USAGE] = extended_usage(*usages)
        self.note(f"{level} for usages {usages}")

    def key_usages(self):
        level, certificate = self.pick()
        bits = self.random.choice([0x04, 0x02, 0x80, 0x84, None] if level else [0x80, 0xA0, 0x84, 0x88])
        certificate.extensions.pop(KEY_USAGE, None)
        if bits:
            certificate.extensions[KEY_USAGE] = key_usage(bits)
        self.note(f"{level} has keyUsage {bits and hex(bits)}")

    def basic_constraints(self):
        level, certificate = self.pick()
        is_authority = self.random.choice([None, False]) if level else self.random.choice([True, False])
        certificate.extensions.pop(BASIC_CONSTRAINTS, None)
        if is_authority is not None:
            certificate.extensions[BASIC_CONSTRAINTS] = True, sequence(TRUE * is_authority)
        self.note(f"{level} has CA:{is_authority}")

    def path_length(self):
        level, certificate = self.pick(2)
        length = self.random.choice([0, 0, 1, 2])
        certificate.extensions[BASIC_CONSTRAINTS] = True, sequence(TRUE, integer(length))
        self.note(f"{level} has path length {length}")

    def set_names(self, certificate, names):
        certificate.extensions.pop(NAMES, None)
        if names:
            certificate.extensions[NAMES] = False, sequence(*map(general_name, names))
        self.note(f"{self.path.index(certificate)} named {names}")

    def name_constraints(self):
        level, certificate = self.pick(1)
        subtrees = [
            "localhost", "LOCALHOST", ".localhost", "host", "example.test", ".example.test", "a.example.test", "ip:127.0.0.0/8",
            "ip:127.0.0.1/32", "ip:10.0.0.0/8", "ip:0.0.0.0/0", "ip:::/0", "mail:example.test", "uri:example.test"]
        permitted = self.some(subtrees, 3) + ["localhost"] * self.random.randrange(2) if self.random.random() < 0.7 else []
        excluded = self.some(subtrees) if not permitted or self.random.random() < 0.3 else []
        certificate.extensions[NAME_CONSTRAINTS] = self.random.random() < 0.7, sequence(*(
            der(tag, *(sequence(general_name(one)) for one in trees)) for tag, trees in ((0xA0, permitted), (0xA1, excluded)) if trees))
        self.note(f"{level} permits {permitted} and excludes {excluded}")
        if self.random.random() < 0.6:
            more = [
                "example.test", "a.example.test", "*.example.test", "a_b.example.test", "ip:10.1.2.3", "ip:::1", "mail:a@example.test",
                "uri:spiffe://example.test/a"]
            named = self.random.choice([self.leaf, self.leaf, self.pick()[1]])
            self.set_names(named, ["localhost", "ip:127.0.0.1", *self.some(more)])

    def policies(self):
        for level, certificate in enumerate(self.path):
            if self.random.random() < 0.8:
                policies = self.some(POLICY)
                certificate.extensions[POLICIES] = self.random.random() < 0.3, sequence(*(sequence(oid(POLICY[one])) for one in policies))
                self.note(f"{level} has policies {policies}")
            if self.random.random() < 0.5:
                explicit, mapping = self.random.choice([0, 0, 1, 2]), self.random.choice([None, None, 0, 1])
                inhibited = b"" if mapping is None else integer(mapping, 0x81)
                certificate.extensions[POLICY_CONSTRAINTS] = True, sequence(integer(explicit, 0x80), inhibited)
                self.note(f"{level} requires a policy after {explicit} and inhibits mappings after {mapping}")
            if level and self.random.random() < 0.25:
                pair = self.random.choice([("one", "two"), ("two", "one"), ("one", "two"), ("any", "one")])
                certificate.extensions[POLICY_MAPPINGS] = self.random.random() < 0.3, sequence(sequence(*(oid(POLICY[p]) for p in pair)))
                self.note(f"{level} maps {pair}")
            if level and self.random.random() < 0.2:
                certificate.extensions[INHIBIT_ANY_POLICY] = True, integer(skipped := self.random.randrange(2))
                self.note(f"{level} inhibits any policy after {skipped}")

    def unknown_extension(self):
        level, certificate = self.pick()
        certificate.extensions["2.999.9"] = (is_critical := self.random.random() < 0.7), NULL
        self.note(f"{level} has an unknown {'critical ' * is_critical}extension")

    def algorithms(self):
        level, certificate = self.pick()
        certificate.key = self.random.choice(OTHER_KEYS + OTHER_KEYS[:2])
        signed = self.path[max(0, level - 1)]
        signed.signature = self.random.choice([
            ("sha256", None), ("sha384", None), ("sha512", None), ("sha1", None), ("sha256", 32), ("sha256", 32), ("sha384", 48),
            ("sha256", 24)])
        self.note(f"{level} has the key {certificate.key}, {max(0, level - 1)} is signed with (hash, PSS salt) {signed.signature}")

    def candidates(self):
        """Adds a second certificate with the name of an issuer, before or after it."""
        level, original = self.pick(1)
        twin = dataclasses.replace(original, serial=self.next_serial(), extensions=dict(original.extensions))
        kind = self.random.choice(["renewed", "expired", "expired", "of another key", "of another key", "no CA", "cross-signed"])
        if kind == "expired":
            twin.years = EXPIRED
        elif kind == "of another key":
            twin.key = "p256-e"
        elif kind == "no CA":
            twin.extensions[BASIC_CONSTRAINTS] = True, sequence()
        elif kind == "cross-signed":
            authority = {BASIC_CONSTRAINTS: (True, sequence(TRUE))}
            twin.issuer = Certificate(twin.organization, [("other", "UTF8String")], "p256-f", self.next_serial(), None, authority)
            if self.random.random() < 0.6:
                self.anchors = [twin.issuer]
                kind += " by the only anchor"
        is_trusted = original in self.anchors or (self.random.random() < 0.2 and not kind.startswith("cross"))
        is_first = self.random.random() < 0.7
        place = self.anchors if is_trusted else self.presented
        place.insert((0 if is_trusted else 1) if is_first else len(place), twin)
        self.note(f"a twin of {level}, {kind}, is {'trusted' if is_trusted else 'presented'} {'first' if is_first else 'last'}")

    def presentation(self):
        kind = self.random.choice(["leaf alone", "whole", "reversed", "doubled", "nothing trusted", "everything trusted"])
        if kind == "nothing trusted":
            self.anchors, self.presented = [], list(self.path)
        elif kind == "everything trusted":
            self.anchors = list(self.path)
        else:
            rest = self.path[1:]
            self.presented = [self.leaf] + {"leaf alone": [], "whole": rest, "reversed": rest[::-1], "doubled": self.path + rest}[kind]
        self.note(kind)

    def forgery(self):
        level, certificate = self.pick()
        certificate.is_forged = True
        self.note(f"{level} has a wrong signature")

    def version_1(self):
        level, certificate = self.pick()
        certificate.extensions = {}
        self.note(f"{level} loses its extensions")

    def auto_tls(self):
        """The leaf is trusted, and like one that Go etcd makes for itself. It may also have signed the leaf that is presented."""
        self.leaf.issuer, self.leaf.key = None, "p521"
        self.leaf.extensions |= {KEY_USAGE: key_usage(0xA0), BASIC_CONSTRAINTS: (True, sequence())}
        self.anchors, self.presented = [self.leaf], [self.leaf]
        self.note("0 is trusted, and as from --auto-tls")
        if self.random.random() < 0.3:
            self.presented = [dataclasses.replace(self.leaf, issuer=self.leaf, key="p256-e", serial=self.next_serial())]
            self.note("0 has signed what is presented")

    def common_name(self):
        user, kind = self.random.choice([
            ("bob", "PrintableString"), ("*.a_b", "IA5String"), ("4711", "NumericString"), ("jürgen", "T61String"), ("bob", "T61String"),
            ("jürgen", "BMPString"), ("李", "BMPString"), ("李", "UTF8String"), ("Alice", "UTF8String"), ("nobody", "UTF8String")])
        self.leaf.common_names = self.random.choice([[(user, kind)]] * 5 + [[("alice", "UTF8String"), (user, kind)], []])
        self.note(f"0 has the common names {self.leaf.common_names}")

    def revocation(self):
        level, certificate = self.pick()
        self.revoked.append(certificate.serial)
        self.note(f"{level} is revoked")

    def names(self):
        self.host = self.random.choice(["localhost", "localhost", "LocalHost", "127.0.0.1", "127.0.0.1"])
        names = [
            "localhost", "LOCALHOST", "*", "*.localhost", "local*", "localhost.example.test", "127.0.0.1", "a_b.example.test",
            "ip:127.0.0.1", "ip:127.0.0.2", "ip:::1", "ip:::ffff:127.0.0.1", "uri:https://localhost", "mail:a@localhost"]
        self.set_names(self.leaf, self.some(names, 3) if self.random.random() < 0.8 else [])
        if self.random.random() < 0.5:
            self.leaf.common_names = [(self.host.lower(), "UTF8String")]
            self.note("the host is the common name")
