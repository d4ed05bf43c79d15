"""Real servers of S3's protocol, and a proxy that judges and disturbs requests. The fixture `use` keeps them from all clouds."""

import contextlib
import http.client
import http.server
import json
import random
import re
import subprocess
import threading
import time
import urllib.parse
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path

import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.credentials
import botocore.exceptions
import botocore.session

import harness
from cluster import QUICK_ELECTIONS

PROGRAMS = Path(__file__).parents[2] / ".build-image/buckets/bin"
BUCKET, KEY_ID, SECRET = "backups", "test-key", "test/secret+of=the-server"
URL = f"s3://{BUCKET}/etcd"


def self_signed(folder):
    """The certificate and the key of 127.0.0.1 and bucket.test."""
    files = (folder / "server.crt", folder / "server.key")
    subprocess.run([
        "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bucket",
        "-addext", "subjectAltName=IP:127.0.0.1,DNS:bucket.test", "-out", files[0], "-keyout", files[1]], check=True, capture_output=True)
    return files


class Server:
    """`rclone serve s3` or SeaweedFS, with one empty bucket."""

    def __init__(self, kind, folder, certificate=None):
        self.kind, self.folder, self.port, self.certificate = kind, folder / kind, harness.free_port(), certificate
        self.sockets = []
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"
        self.variables = {"AWS_ENDPOINT_URL": self.url, "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
        self.client = botocore.session.Session().create_client(
            "s3", "us-east-1", endpoint_url=self.url, aws_access_key_id=KEY_ID, aws_secret_access_key=SECRET,
            verify=str(certificate[0]) if certificate else None,
            config=botocore.config.Config(retries={"max_attempts": 0}, proxies={}, request_checksum_calculation="when_required"))

    def command(self):
        if self.kind == "rclone":
            tls = ["--cert", self.certificate[0], "--key", self.certificate[1]] if self.certificate else []
            return [
                PROGRAMS / "rclone", "serve", "s3", f"--addr=127.0.0.1:{self.port}", f"--auth-key={KEY_ID},{SECRET}", *tls, self.folder]
        identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        # It names sockets in /tmp after its ports, so these must differ even between network namespaces.
        ports = [
            f"-{name}={self.port if name == 's3.port' else harness.free_port()}"
            for part in ("master", "volume", "filer", "s3") for name in (f"{part}.port", f"{part}.port.grpc")]
        self.sockets = [f"seaweedfs-*-{flag.split('=')[1]}.sock" for flag in ports]
        return [
            PROGRAMS / "weed", "server", "-ip=127.0.0.1", f"-dir={self.folder}", "-s3", f"-s3.config={self.folder / 's3.json'}", *ports,
            "-master.peers=none", "-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=100"]

    def __enter__(self):
        self.folder.mkdir()
        with self.folder.with_suffix(".log").open("w") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, cwd=self.folder, env={"HOME": str(self.folder.parent)})
        try:
            harness.wait_for(self.takes_objects, 120)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        for path in [path for pattern in self.sockets for path in Path("/tmp").glob(pattern)]:
            path.unlink()

    def takes_objects(self):
        with contextlib.suppress(botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
            if not self.client.list_buckets()["Buckets"]:
                self.client.create_bucket(Bucket=BUCKET)
            return self.client.put_object(Bucket=BUCKET, Key="foreign", Body=b"not a backup")

    def names(self, prefix):
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=prefix)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def rclone(self, *words):
        """`remote:` is this server."""
        settings = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": self.url, "ACCESS_KEY_ID": KEY_ID, "SECRET_ACCESS_KEY": SECRET}
        variables = {f"RCLONE_CONFIG_REMOTE_{name}": value for name, value in settings.items()}
        subprocess.run([PROGRAMS / "rclone", "-q", *words], env={"HOME": str(self.folder.parent), **variables}, check=True, timeout=90)


@dataclass
class Request:
    method: str
    target: str
    headers: dict
    body: bytes

    @property
    def name(self):
        return urllib.parse.unquote(self.target.split("?")[0]).rsplit("/", 1)[-1]

    @property
    def query(self):
        return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.target).query, keep_blank_values=True))

    @property
    def scope(self):
        """The ID of the key, the day, and the region."""
        return self.headers["authorization"].split("Credential=")[1].split("/")[:3]

    def is_signed_with(self, secret):
        """Lets botocore encode the path and the query anew, and sign them."""
        names = self.headers["authorization"].split("SignedHeaders=")[1].split(",")[0].split(";")
        path = urllib.parse.quote(urllib.parse.unquote(urllib.parse.urlsplit(self.target).path), safe="/~")
        request = botocore.awsrequest.AWSRequest(
            self.method, f"http://{self.headers['host']}{path}", {name: self.headers[name] for name in names}, self.body, self.query)
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = botocore.auth.S3SigV4Auth(botocore.credentials.Credentials(self.scope[0], secret), "s3", self.scope[2])
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        is_whole = {"host", *(name for name in self.headers if name.startswith("x-amz-"))} <= set(names)
        return is_whole and signer.payload(request) == self.headers["x-amz-content-sha256"] and self.headers["authorization"].endswith(
            f"Signature={signature}")


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict = field(default_factory=dict)
    #: Closes the connection after so many bytes of the body.
    cut: int | None = None


def error(status, code, more="", **headers):
    return Response(status, f"<Error><Code>{code}</Code><Message>{code}</Message>{more}</Error>".encode(), headers)


class StandIn:
    """A server of HTTP on loopback. `respond` takes a request, and returns a response, or None to close the connection."""

    def __init__(self, respond, port=None):
        self.respond, self.requests = respond, []
        stand_in = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def handle_request(self):
                size = int(self.headers.get("Content-Length", 0))
                request = Request(self.command, self.path, {k.lower(): v for k, v in self.headers.items()}, self.rfile.read(size))
                # The member was killed.
                if len(request.body) < size:
                    return
                stand_in.requests.append(request)
                if response := stand_in.respond(request):
                    self.send_response_only(response.status)
                    for name, value in {"Date": self.date_time_string(), **response.headers, "Content-Length": len(response.body)}.items():
                        self.send_header(name, value)
                    with contextlib.suppress(OSError):
                        self.end_headers()
                        self.wfile.write(response.body[:response.cut])

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = do_CONNECT = handle_request

        class Listener(http.server.ThreadingHTTPServer):
            request_queue_size = 128

        self.listener = Listener(("127.0.0.1", port or harness.free_port()), Handler)
        self.url = f"http://127.0.0.1:{self.listener.server_port}"

    def __enter__(self):
        threading.Thread(target=self.listener.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.listener.shutdown()
        self.listener.server_close()


class Proxy(StandIn):
    """Accepts the keys in `secrets` if botocore finds the signature right, and passes requests on with the server's own key."""

    def __init__(self, server):
        super().__init__(self.judge)
        self.server, self.secrets, self.misjudged = server, {KEY_ID: SECRET}, []
        #: Takes the place of `forward`.
        self.interfere = None
        self.variables = {**server.variables, "AWS_ENDPOINT_URL": self.url}

    def __exit__(self, *failure):
        super().__exit__()
        assert failure[0] or not self.misjudged

    def judge(self, request):
        secret = self.secrets.get(request.scope[0])
        if secret is None:
            # Like S3, it repeats the token.
            return error(400, "ExpiredToken", f"<Token-0>{request.headers.get('x-amz-security-token')}</Token-0>")
        if not request.is_signed_with(secret):
            self.misjudged.append(request)
            return error(403, "SignatureDoesNotMatch")
        return (self.interfere or self.forward)(request)

    def forward(self, request, **more):
        headers = {name: value for name, value in request.headers.items() if name in ("range", "content-md5")}
        signed = botocore.awsrequest.AWSRequest(
            request.method, self.server.url + request.target.split("?")[0], headers, request.body, {**request.query, **more})
        botocore.auth.S3SigV4Auth(botocore.credentials.Credentials(KEY_ID, SECRET), "s3", "us-east-1").add_auth(signed)
        query = urllib.parse.urlencode(signed.params, quote_via=urllib.parse.quote)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=60)) as connection:
            connection.request(request.method, request.target.split("?")[0] + "?" * bool(query) + query, request.body, dict(signed.headers))
            answer = connection.getresponse()
            return Response(answer.status, answer.read(), {k: answer.headers[k] for k in ("ETag", "Content-Range") if k in answer.headers})

    pauses = ()

    def pause(self):
        """For `forward_aged`, three more minutes pass now."""
        self.pauses += (time.time(),)

    def forward_aged(self, request):
        """Like `forward`, but all objects are three minutes older, so that `--auto-restore` need not wait."""
        def earlier(found):
            written = datetime.fromisoformat(found[1].decode())
            minutes = 3 + 3 * sum(written.timestamp() <= pause for pause in self.pauses)
            return f"<LastModified>{written - timedelta(minutes=minutes):%Y-%m-%dT%H:%M:%S.%f}Z".encode()

        response = self.forward(request)
        if "list-type" in request.query:
            response.body = re.sub(rb"<LastModified>([^<]+)", earlier, response.body)
        return response


def writer(folder, *flags, url=URL):
    return harness.Member(folder / "data", extra=[*QUICK_ELECTIONS, f"--backup-to={url}", *flags])


def fill(member, megabytes):
    """Returns the keys, whose values together need an upload in parts."""
    keys = {f"large{number}": random.Random(number).randbytes(500_000).hex() for number in range(megabytes)}
    for key, value in keys.items():
        member.put(key, value)
    return {key.encode(): value.encode() for key, value in keys.items()}
