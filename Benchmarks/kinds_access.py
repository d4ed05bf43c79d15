"""The kinds that reach a member in other ways: with a token, through the gateway or the proxy, and on new connections."""

import contextlib
import json
import ssl
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import plain_http
import wire
from members import b64, free_ports
from pipeline import Pipeline, Tally, drive
from pods import ROOT, end_of, expect_pods, fill, pod, put, value
from trial import Group, Kind, Trial, expect, expect_bytes
from wire import PUT, RANGE, field

AUTHENTICATE = b"/etcdserverpb.Auth/Authenticate"
LOGIN = field(1, b"app") + field(2, b"secret")
PERMITTED = [b"%sapp-%03d/" % (ROOT, number) for number in range(300)]
CLIENTS = 10


def enable_auth(trial: Trial) -> None:
    call = trial.member.call
    trial.ask(PUT, [put(prefix + b"k", 1) for prefix in PERMITTED])
    for name in ("root", "app"):
        call("auth/user/add", name=name, password="secret")
        call("auth/role/add", name=name)
        call("auth/user/grant", user=name, role=name)
    for prefix in PERMITTED:
        call("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": b64(prefix), "range_end": b64(end_of(prefix))})
    call("auth/enable")


def log_in(trial: Trial) -> None:
    logins = trial.scaled(20)
    expect("tokens", sum(2 in answer for answer in trial.time_answers(AUTHENTICATE, [LOGIN] * logins, 4)), logins)


def permitted_keys(trial: Trial) -> list[bytes]:
    return [PERMITTED[number % len(PERMITTED)] + b"k" for number in range(trial.scaled(10_000))]


def token(trial: Trial) -> bytes:
    return bytes(trial.ask(AUTHENTICATE, [LOGIN])[0][2])


def put_as_user(trial: Trial) -> None:
    trial.time_calls(PUT, [put(key, 1) for key in permitted_keys(trial)], 100, token=token(trial))


def get_as_user(trial: Trial) -> None:
    requests = [field(1, key) for key in permitted_keys(trial)]
    tally = Tally(ROOT)
    trial.time_calls(RANGE, requests, 100, tally.feed, token=token(trial))
    expect_pods(tally, len(requests), 1)


def certificate(folder: Path) -> tuple[Path, Path]:
    """The paths of a certificate that signs itself, and of its key."""
    public = folder / "certificate.pem"
    private = folder / "key.pem"
    if not public.exists():
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", private, "-out", public, "-subj", "/CN=kinds",
             "-addext", "subjectAltName=IP:127.0.0.1"], capture_output=True, check=True)
    return public, private


def jwt_flags(folder: Path) -> list[str]:
    public, private = certificate(folder)
    return [f"--auth-token=jwt,pub-key={public},priv-key={private},sign-method=RS256"]


def tls_flags(folder: Path) -> list[str]:
    public, private = certificate(folder)
    return [f"--cert-file={public}", f"--key-file={private}", f"--trusted-ca-file={public}", "--client-cert-auth"]


def gateway_put(trial: Trial) -> None:
    bodies = [json.dumps({"key": b64(pod(number)), "value": b64(value(200))}) for number in range(trial.scaled(5000))]
    requests = [plain_http.post("/v3/kv/put", body) for body in bodies]
    before = trial.member.revision()
    with trial.timed(len(requests)):
        plain_http.exchange(trial.member.port, requests, 50, 1)
    expect("puts", trial.member.revision() - before, len(requests))


def get_once(port: int, tls: ssl.SSLContext | None = None) -> bool:
    with contextlib.closing(wire.Link(port, tls=tls)) as link:
        link.call(RANGE, field(1, b"x"))
    return True


@contextlib.contextmanager
def proxy(trial: Trial) -> Iterator[int]:
    """Yields its port."""
    port = free_ports(1)[0]
    flags = [f"--endpoints={trial.member.endpoint}", f"--listen-addr=127.0.0.1:{port}", f"--data-dir={trial.cluster.folder / 'proxy'}"]
    with trial.running("etcd", "grpc-proxy", "start", f"--advertise-client-url=127.0.0.1:{port}", *flags):
        trial.member.wait("its proxy", partial(get_once, port), 60)
        yield port


def proxy_put(trial: Trial) -> None:
    requests = [put(pod(number), 1) for number in range(trial.scaled(10_000))]
    before = trial.member.revision()
    with proxy(trial) as port:
        trial.time_calls(PUT, requests, 100, port=port)
    expect("puts", trial.member.revision() - before, len(requests))


def proxy_get(trial: Trial) -> None:
    numbers = range(trial.scaled(10_000))
    fill(trial, numbers, 1)
    tally = Tally(ROOT)
    with proxy(trial) as port:
        trial.time_calls(RANGE, [field(1, pod(number)) for number in numbers], 100, tally.feed, port=port)
    expect_pods(tally, len(numbers), 1)


def page(path: str, standard_times: int, least_bytes: int, trial: Trial) -> None:
    requests = [plain_http.get(path)] * trial.scaled(standard_times)
    with trial.timed(len(requests)):
        plain_http.exchange(trial.member.port, requests, 1, least_bytes)


def connect_together(port: int) -> None:
    with contextlib.ExitStack() as stack:
        links = [stack.enter_context(Pipeline(port)) for _ in range(CLIENTS)]
        for link in links:
            link.add_calls(RANGE, [field(1, b"x")])
        drive(links, lambda: all(link.ended for link in links))


def connect(trial: Trial) -> None:
    times = trial.scaled(1000 // CLIENTS)
    with trial.timed(times):
        for _ in range(times):
            connect_together(trial.member.port)


def connect_with_tls(trial: Trial) -> None:
    public, private = certificate(trial.cluster.folder)
    context = ssl.create_default_context(cafile=public)
    context.load_cert_chain(public, private)
    context.set_alpn_protocols(["h2"])
    ports = [trial.member.secure_port] * trial.scaled(300)
    with ThreadPoolExecutor(CLIENTS) as threads, trial.timed(len(ports)):
        list(threads.map(partial(get_once, tls=context), ports))


def etcdctl_get(trial: Trial) -> None:
    times = trial.scaled(30)
    trial.member.put(b"x", value(100))
    with trial.timed(times):
        for _ in range(times):
            trial.etcdctl("get", "x")
            expect_bytes(trial.output.stat().st_size, 100)


def idle(trial: Trial) -> None:
    milliseconds = min(5000, trial.scaled(5000))
    with trial.timed(milliseconds):
        time.sleep(milliseconds / 1000)


AS_USER: dict[str, Kind] = {"put": put_as_user, "get": get_as_user}
GROUPS = [
    Group("password", {"log-in": log_in, **AS_USER}, enable_auth),
    Group("jwt", AS_USER, enable_auth, jwt_flags),
    Group("other", {
        "gateway-put": gateway_put,
        "proxy-put": proxy_put,
        "proxy-get": proxy_get,
        "metrics": partial(page, "/metrics", 100, 2000),
        "readyz": partial(page, "/readyz", 1000, 2),
        "connect": connect,
        "etcdctl-get": etcdctl_get,
        "idle": idle,
    }),
    Group("other", {"connect-tls": connect_with_tls}, flags=tls_flags, has_tls=True),
]
