"""Tests that waits and refusals can be seen: in the metrics, on the status page, in `etcdctl top queues` and in the log."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from harness import wait_for
from test_auth import CHEAP, expect, send, set_up
from test_etcdctl_ours import OURS, call, ctl
from test_status_page import FLAG, page

pytestmark = pytest.mark.skipif(not OURS, reason="CTL_UNDER_TEST names no etcdctl to test")
TOP = ["top", "queues", "--interval=500ms", "--command-timeout=60s", "--dial-timeout=60s"]


def metric(member, name, queue):
    text = member.get("/metrics")[1]["text"]
    return float(re.search(rf'^etcd_admission_{name}{{queue="{queue}"}} (\S+)$', text, re.MULTILINE)[1])


def row(member, queue, *flags):
    return next(each for each in json.loads(ctl(member, *TOP, "-w", "json", *flags))["queues"] if each["queue"] == queue)


def test_a_refusal_can_be_seen(tmp_path):
    limits = tmp_path / "limits.yaml"
    limits.write_text("- user: u\n  requests-per-second: 1\n")
    with harness.Member(tmp_path / "m", extra=[*FLAG, *CHEAP, "--client-limits", str(limits)]) as member:
        set_up(member)
        denied = call(OURS, member, *TOP)
        assert denied.returncode != 0 and "user name is empty" in denied.stderr
        token = expect(member, "/v3/auth/authenticate", {"name": "u", "password": "up"})["token"]
        wait_for(lambda: send(member, "/v3/kv/range", {"key": "YQ=="}, token)[0] == 429)

        assert metric(member, "refusals_total", "client_rates") == 1
        assert "<bdi>client_rates</bdi></th><td>0</td><td>0 ms</td><td>1</td>" in page(member)[2]
        shown = row(member, "client_rates", "--user=root:rp")
        assert (shown["refusals"], shown["refused_user"], shown["refused_address"]) == (1, "u", "127.0.0.1")
        assert re.search(r"client_rates +0 +0 +0 +0 +1 +u 127\.0\.0\.1\n", ctl(member, *TOP, "--user=root:rp"))
        wait_for(lambda: '"queue":"client_rates","calls":1,"last-user":"u","last-address":"127.0.0.1"' in member.log())


def test_a_wait_can_be_seen_but_only_by_root_in_top(tmp_path):
    with harness.Member(tmp_path / "m", extra=[*FLAG, "--bcrypt-cost", "8"]) as member, ThreadPoolExecutor(8) as pool:
        set_up(member)

        def logins_have_waited():
            list(pool.map(lambda _: send(member, "/v3/auth/authenticate", {"name": "u", "password": "wrong"}), range(8)))
            return metric(member, "waited_seconds_total", "passwords") > 0.002

        wait_for(logins_have_waited)
        assert metric(member, "waiting", "passwords") == 0
        assert "<bdi>passwords</bdi>" in page(member)[2]
        assert row(member, "passwords", "--user=root:rp")["waited_seconds"] > 0.002
        denied = call(OURS, member, *TOP, "--user=u:up")
        assert denied.returncode != 0 and "permission denied" in denied.stderr
