"""botocore judges what generated files mean. A proxy on loopback gets all requests, and passes none on."""

import contextlib
import random

import botocore.config
import botocore.exceptions
import botocore.session
import pytest

from support.buckets import BUCKET, URL, Response, StandIn
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

REGIONS = ["eu-west-1", "cn-north-1", "us-gov-west-1", "eusc-de-east-1", "us-iso-east-1", "us-isob-east-1", "eu-isoe-west-1"]


def draw(generator, folder):
    """Writes both files, and returns the variables."""
    pick = generator.choice

    def some(pairs, chance=0.5):
        return {key: value for key, value in pairs.items() if generator.random() < chance}

    def section(title, pairs):
        lines = [
            pick([key, key.upper()]) + pick([" = ", "=", ": ", "\t=\t"]) + value + pick(["", " ", "\n", "\n# note", "\n; a = b"])
            for key, value in pairs.items()]
        return "\n".join([f"[{title}]", *generator.sample(lines, len(lines))])

    def keys(name):
        return {"aws_access_key_id": name, "aws_secret_access_key": f"{name}/=:#", **some({"aws_session_token": name + "=="})}

    name, region = pick(["default", "prod", "etcd backup"]), pick(REGIONS)
    profile = {**keys("config"), **some({"note": "one\n  two", "s3": "\n  addressing_style = " + pick(["path", "virtual"])})}
    variables = {"AWS_PROFILE": name, "AWS_MAX_ATTEMPTS": 1, "AWS_EC2_METADATA_DISABLED": "true"}
    if generator.random() < 0.6:
        profile |= some({"endpoint_url": "http://general.test:9000", "services": "mine"}, 0.7)
        profile |= some({"ignore_configured_endpoint_urls": "True"}, 0.1)
        variables |= some({"AWS_ENDPOINT_URL": "http://127.0.0.9:9000", "AWS_ENDPOINT_URL_S3": "http://variable.test"}, 0.15)
    else:
        profile |= some({"use_fips_endpoint": str(not region.startswith("cn-"))})
        variables |= some({"AWS_USE_DUALSTACK_ENDPOINT": "iso" not in region and "eusc" not in region})
    is_inherited = pick([False, True])
    title = pick([f'profile "{name}"', f"profile  '{name}'", "default" if name == "default" else "profile " + name.replace(" ", "\\ ")])
    config = [
        section(title, profile | ({} if is_inherited else {"region": region})), section("profile other", keys("other")),
        section("DEFAULT", {"region": region if is_inherited else "ap-south-1"}),
        section("services mine", {"sts": "\n  endpoint_url = http://sts.test", **some({"s3": "\n\tendpoint_url=http://own.test/s3"}, 0.7)})]
    credentials = [section("other", keys("other")), *pick([[], [section(name, keys("shared"))]])]
    for variable, sections in (("AWS_CONFIG_FILE", config), ("AWS_SHARED_CREDENTIALS_FILE", credentials)):
        (folder / variable).write_text("\n".join(generator.sample(sections, len(sections))), newline=pick(["\n", "\r\n"]))
        variables[variable] = f"{pick([folder, '~', '$HOME', '${HOME}'])}/{variable}"
    return variables


def meaning(request):
    if request.method == "CONNECT":
        return request.target
    key, _, region = request.scope
    return request.target.split("?")[0], key, region, request.headers.get("x-amz-security-token")


def test_generated_files_lead_where_botocore_goes(tmp_path, use):
    generator, loader = random.Random(1), botocore.session.Session().get_component("data_loader")
    with StandIn(lambda _: Response(404)) as proxy:
        for _ in range(80):
            use(variables := draw(generator, tmp_path))
            session = botocore.session.Session()
            session.register_component("data_loader", loader)
            client = session.create_client("s3", config=botocore.config.Config(proxies={"http": proxy.url, "https": proxy.url}))
            with contextlib.suppress(botocore.exceptions.ClientError, botocore.exceptions.ProxyConnectionError):
                client.list_objects_v2(Bucket=BUCKET)
            expected = meaning(proxy.requests.pop())
            done = tool("etcdutl", "backup", "list", URL, f"--backup-proxy={proxy.url}")
            assert [meaning(request) for request in proxy.requests] == [expected], (variables, done.stderr)
            request = proxy.requests.pop()
            assert request.method == "CONNECT" or request.is_signed_with(session.get_credentials().secret_key)


@pytest.mark.parametrize("variable", ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"])
def test_a_file_beyond_the_limit_is_refused(tmp_path, use, variable):
    (tmp_path / "large").write_text("\n" * ((4 << 20) + 1))
    use({variable: tmp_path / "large"})
    assert "large: it has more than 4194304 bytes" in tool("etcdutl", "backup", "list", URL).stderr
