"""Issues certificates, and runs members with them. For tests below Tests/Interop, whose conftest.py makes its modules importable."""

import datetime
import ipaddress
import ssl
import subprocess
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

import harness


class Authority:
    """Issues certificates. An authority with a parent appends its own certificate to them."""

    def __init__(self, folder, name="ca", parent=None):
        self.folder, self.name, self.parent = folder, name, parent
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        issuer = parent or self
        builder = issuer.builder(self.subject, self.key.public_key(), 0, 10).add_extension(
            x509.BasicConstraints(ca=True, path_length=None), critical=True)
        self.certificate = builder.sign(issuer.key, hashes.SHA256())
        self.path = self.write(f"{name}.pem", self.certificate.public_bytes(serialization.Encoding.PEM))

    def write(self, name, content):
        path = self.folder / name
        path.write_bytes(content)
        return str(path)

    def builder(self, subject, key, first_day, last_day):
        now = datetime.datetime.now(datetime.UTC)
        return (
            x509.CertificateBuilder().subject_name(subject).issuer_name(self.subject).public_key(key)
            .serial_number(x509.random_serial_number()).not_valid_before(now + datetime.timedelta(days=first_day))
            .not_valid_after(now + datetime.timedelta(days=last_day)))

    def issue(self, name, common_name="someone", hosts=("localhost",), first_day=-1, last_day=5, address="127.0.0.1"):
        key = ec.generate_private_key(ec.SECP256R1())
        names = [x509.DNSName(host) for host in hosts] + [x509.IPAddress(ipaddress.ip_address(address))]
        name_attribute = (NameOID.COMMON_NAME, common_name) if common_name else (NameOID.ORGANIZATION_NAME, "someone")
        subject = x509.Name([x509.NameAttribute(*name_attribute)])
        certificate = (
            self.builder(subject, key.public_key(), first_day, last_day)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
            .sign(self.key, hashes.SHA256()))
        pem, encoding = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
        chain = self.certificate.public_bytes(pem) if self.parent else b""
        return (
            self.write(f"{name}.crt", certificate.public_bytes(pem) + chain),
            self.write(f"{name}.key", key.private_bytes(pem, encoding, serialization.NoEncryption())), certificate)

    def client_context(self):
        """Checks chains and names. From Python 3.13 on, the default context also requires extensions that etcd does not need."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.path)
        return context

    def revoke(self, certificate):
        now = datetime.datetime.now(datetime.UTC)
        revoked = x509.RevokedCertificateBuilder().serial_number(certificate.serial_number).revocation_date(now).build()
        crl = (
            x509.CertificateRevocationListBuilder().issuer_name(self.subject).last_update(now)
            .next_update(now + datetime.timedelta(days=1)).add_revoked_certificate(revoked).sign(self.key, hashes.SHA256()))
        return self.write("crl.pem", crl.public_bytes(serialization.Encoding.DER))


class SecureMember(harness.Member):
    """A member with TLS on its client port. Its log shows when it is ready, because a request could need a certificate."""

    ca = certificate = None

    def arguments(self):
        return [text.replace(f"http://127.0.0.1:{self.client}", f"https://127.0.0.1:{self.client}") for text in super().arguments()]

    def wait_ready(self, seconds=60):
        end = time.monotonic() + seconds
        self.starts = getattr(self, "starts", 0) + 1
        while self.log().count('"msg":"serving client traffic') < self.starts:
            assert self.process.poll() is None and time.monotonic() < end, self.log_tail()
            time.sleep(0.02)


def etcdctl(member, ca=None, certificate=None, arguments=("put", "a", "1"), insecure=False, limit="15s"):
    """Runs Go's etcdctl. If no connection is possible, it tries until `limit`."""
    command = [harness.go_program("etcdctl"), "--endpoints", f"https://127.0.0.1:{member.client}"]
    command += ["--command-timeout", limit, "--dial-timeout", limit]
    if ca:
        command += ["--cacert", ca]
    if certificate:
        command += ["--cert", certificate[0], "--key", certificate[1]]
    if insecure:
        command += ["--insecure-skip-tls-verify", "--insecure-transport=false"]
    return subprocess.run(command + list(arguments), capture_output=True, text=True, timeout=30)


def refusals(member):
    return [line for line in member.log().splitlines() if "rejected connection on client endpoint" in line]
