"""Where credentials come from. All services are stand-ins on loopback, in a network namespace that has no route."""

import datetime
import json
import math
import subprocess
import urllib.parse

import pytest

from harness import wait_for
from support.backups import age, restored_keys
from support.buckets import KEY_ID, SECRET, URL, Response, StandIn, writer
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

ROLES = "/latest/meta-data/iam/security-credentials/"


class Issuer(StandIn):
    """STS, a container's agent and the metadata service. Only the newest two credentials are valid."""

    def __init__(self, proxy, token):
        super().__init__(self.answer)
        self.proxy, self.token, self.count = proxy, token, 0
        proxy.secrets.clear()

    def issue(self):
        self.count += 1
        self.proxy.secrets[f"id{self.count}"] = f"secret-{self.count}"
        self.proxy.secrets.pop(f"id{self.count - 2}", None)
        end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=6)
        return {
            "AccessKeyId": f"id{self.count}", "SecretAccessKey": f"secret-{self.count}", "Token": f"secret-token-{self.count}",
            "Expiration": end.strftime("%Y-%m-%dT%H:%M:%SZ")}

    def answer(self, request):
        if request.method == "POST":
            form = dict(urllib.parse.parse_qsl(request.body.decode()))
            if (form["Action"], form["RoleArn"], form["WebIdentityToken"]) != ("AssumeRoleWithWebIdentity", "arn:role/etcd", self.token):
                text = f"<Code>InvalidIdentityToken</Code><Message>not {form['WebIdentityToken']}</Message>"
                return Response(400, f"<ErrorResponse><Error>{text}</Error></ErrorResponse>".encode())
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue().items()).replace("Token>", "SessionToken>")
            result = f"<AssumeRoleWithWebIdentityResult><Credentials>{fields}</Credentials></AssumeRoleWithWebIdentityResult>"
            return Response(200, f'<AssumeRoleWithWebIdentityResponse xmlns="x">{result}</AssumeRoleWithWebIdentityResponse>'.encode())
        if (request.method, request.target) == ("PUT", "/latest/api/token"):
            return Response(200, self.token.encode())
        if self.token not in (request.headers.get("authorization"), request.headers.get("x-aws-ec2-metadata-token")):
            return Response(401)
        assert request.target in ("/v1/credentials", ROLES, ROLES + "etcd")
        return Response(200, b"etcd\n" if request.target == ROLES else json.dumps(self.issue()).encode())


@pytest.mark.parametrize("source", ["web identity", "container", "instance"])
def test_credentials_that_expire_are_renewed_and_reach_no_log(tmp_path, proxy, use, source):
    token = tmp_path / "token"
    token.write_text("secret-first\n")
    flags = ["--backup-instance-role"] if source == "instance" else []
    with Issuer(proxy, "secret-first") as issuer:
        use({"AWS_ENDPOINT_URL_S3": proxy.url, **{
            "web identity": {"AWS_ENDPOINT_URL_STS": issuer.url, "AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:role/etcd"},
            "container": {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": issuer.url + "/v1/credentials", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
            "instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": issuer.url},
        }[source]})
        with writer(tmp_path, "--backup-every=1s", "--log-level=debug", *flags) as member:
            member.put("k", "v")
            wait_for(lambda: issuer.count >= 3)
            assert "the backup failed" not in member.log()
            assert all(r.headers["x-amz-security-token"] == f"secret-token-{r.scope[0][2:]}" for r in proxy.requests)
            issuer.token = "secret-second"
            if source != "instance":
                wait_for(lambda: "gives no credentials" in member.log())
            token.write_text("secret-second")
            count = issuer.count
            wait_for(lambda: issuer.count > count + 1 and age(member) < math.inf)
            member.stop()
        assert "secret-" not in member.log()
        assert restored_keys(tmp_path, f"--from={URL}", *flags) == {b"k": b"v"}


def test_without_credentials_no_request_is_sent_and_no_role_is_asked_for(tmp_path, proxy, use):
    with Issuer(proxy, "token") as issuer:
        use({"AWS_ENDPOINT_URL": proxy.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": issuer.url})
        done = tool("etcdutl", "backup", "list", URL)
        assert done.returncode != 0 and "no credentials: set AWS_ACCESS_KEY_ID" in done.stderr
        with writer(tmp_path) as member:
            member.put("k", "v")
            wait_for(lambda: "no credentials" in member.log() and "etcd_backup_failing 1" in member.get("/metrics")[1]["text"])
            assert proxy.requests == issuer.requests == []
            # The file is found without a restart.
            proxy.secrets[KEY_ID] = SECRET
            (tmp_path / ".aws").mkdir()
            (tmp_path / ".aws/credentials").write_text(f"[default]\naws_access_key_id={KEY_ID}\naws_secret_access_key={SECRET}\n")
            wait_for(lambda: age(member) < math.inf)


def test_a_profile_that_the_files_of_aws_describe_is_used(tmp_path, proxy, use):
    (tmp_path / "config").write_text(f"[default]\nregion = wrong\n[profile etcd]\nregion = eu-north-1\nendpoint_url = {proxy.url}/\n")
    (tmp_path / "keys").write_text(f"[etcd]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n")
    use({"AWS_PROFILE": "etcd", "AWS_CONFIG_FILE": tmp_path / "config", "AWS_SHARED_CREDENTIALS_FILE": tmp_path / "keys"})
    assert "has no backups" in tool("etcdutl", "backup", "list", URL).stderr and proxy.requests[0].scope[2] == "eu-north-1"


def test_a_restore_takes_the_bucket_and_its_keys_from_the_environment_file_of_the_member(tmp_path, proxy, use):
    with writer(tmp_path) as member:
        member.put("k", "v")
        wait_for(lambda: age(member) < math.inf)
        member.stop()
    settings = {**proxy.variables, "ETCD_BACKUP_TO": URL, "ETCD_DATA_DIR": tmp_path / "new", "AWS_REGION": "$REGION"}
    (tmp_path / "settings").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    use({"AWS_SESSION_TOKEN": "of-another-key", "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:1"})
    done = tool("etcdutl", "snapshot", "restore", f"--config-file={tmp_path / 'settings'}")
    assert "restored: revision 2" in done.stdout, done.stderr
    assert "AWS_REGION" in done.stderr and not any("x-amz-security-token" in request.headers for request in proxy.requests)


def test_a_password_in_a_url_is_refused_and_not_repeated(tmp_path, use):
    url = "s3://id:secret-value@backups/etcd"
    member = writer(tmp_path, url=url)
    started = subprocess.run(member.arguments(), capture_output=True, text=True, timeout=60, check=False)
    for done in (started, tool("etcdutl", "backup", "list", url), tool("etcdutl", "snapshot", "restore", f"--from={url}")):
        assert done.returncode != 0 and "AWS_ACCESS_KEY_ID" in done.stderr and "secret-value" not in done.stdout + done.stderr, done.stderr
