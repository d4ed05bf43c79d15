"""The release workflow publishes what its plan says, and a wrong plan moves tags that people deploy."""

import re

import pytest

from support import ROOT, run

WORKFLOW = (ROOT / ".github/workflows/release.yml").read_text()
NIGHTLY = "refs/heads/main"


class Repository:
    """Its commits have the project's two files with versions, and none of the scripts."""

    def __init__(self, folder):
        self.folder = folder
        self.git("init", "-q")

    def git(self, *arguments):
        done = run("git", "-c", "user.name=test", "-c", "user.email=test@swift-etcd.invalid", *arguments,
                   cwd=self.folder, GIT_CONFIG_GLOBAL="/dev/null")
        assert done.returncode == 0, done.stdout
        return done.stdout.strip()

    def tag(self, name, version=None, etcd="3.7.1"):
        for original, copy, constant, value in [
            (next(ROOT.glob("Sources/**/ProjectVersion.swift")), "Moved/ProjectVersion.swift", "projectVersion", version or name[1:]),
            (ROOT / "container/imagetool/recipe.py", "container/imagetool/recipe.py", "VERSION", etcd),
        ]:
            (self.folder / copy).parent.mkdir(parents=True, exist_ok=True)
            text = re.sub(rf'\b{constant} = ".+?"', f'{constant} = "{value}"', original.read_text(), count=1) if value else None
            (self.folder / copy).write_text(text or original.read_text())
        self.git("add", ".")
        self.git("commit", "-q", "--allow-empty", "-m", name)
        self.git("tag", "-a", "-m", name, name)
        return self.git("rev-parse", "HEAD")

    def ask(self, ref):
        """Runs the workflow's own command."""
        command = re.search(r"run: (.*imagetool plan.*)", WORKFLOW)[1]
        return run("bash", "-c", command, cwd=self.folder, PYTHONPATH=ROOT / "container", GITHUB_REF=ref, GITHUB_OUTPUT=".git/plan")

    def plan(self, ref):
        file = self.folder / ".git/plan"
        file.write_text("")
        done = self.ask(ref)
        assert done.returncode == 0, done.stdout
        return dict(line.split("=") for line in file.read_text().splitlines())


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_the_night_has_nothing_to_do_before_the_first_release(repository):
    assert repository.plan(NIGHTLY) == {}
    repository.tag("v1.0.0-rc.1")
    assert repository.plan(NIGHTLY) == {}


@pytest.mark.parametrize("ref", [NIGHTLY, "refs/tags/v1.10.0"])
def test_the_newest_release_gets_all_tags_with_its_own_version_of_etcd(repository, ref):
    repository.tag("v1.10.0-rc.1")
    commit = repository.tag("v1.10.0", etcd="3.7.9")
    repository.tag("v1.9.0")
    repository.tag("v2.0.0-rc.1", etcd="3.8.0")
    plan = repository.plan(ref)
    assert re.fullmatch(r"\d{8}", plan.pop("dated"))
    assert plan == {"commit": commit, "tags": "3.7.9 v3.7.9 3.7.9-0 1.10.0 latest", "latest": "true", "prerelease": "false"}


@pytest.mark.parametrize(("version", "prerelease"), [("1.1.0-rc.1", "true"), ("2.0.0-RC.1", "true"), ("1.0.1", "false")])
def test_a_candidate_or_an_older_release_moves_no_shared_tag(repository, version, prerelease):
    repository.tag("v1.1.0")
    commit = repository.tag(f"v{version}")
    plan = repository.plan(f"refs/tags/v{version}")
    assert re.fullmatch(rf"{version}-\d{{8}}", plan.pop("dated"))
    assert plan == {"commit": commit, "tags": version, "latest": "false", "prerelease": prerelease}


@pytest.mark.parametrize(("name", "version", "reason"), [
    ("v3.7.1", "1.0.0", "differs from the version 1.0.0"),
    ("v1.1.0-rc.1", "1.1.0", "differs from the version 1.1.0"),
    ("v1.1.0", "1.1.0-rc.1", "differs from the version 1.1.0-rc.1"),
    ("v1.1", "1.1", "neither the form"),
    ("v1.1.0+2", "1.1.0+2", "neither the form"),
])
def test_a_wrong_tag_is_refused_and_does_not_count_later(repository, name, version, reason):
    commit = repository.tag("v1.0.0")
    repository.tag(name, version)
    done = repository.ask(f"refs/tags/{name}")
    assert done.returncode == 1 and reason in done.stdout and "Traceback" not in done.stdout
    assert repository.plan(NIGHTLY)["commit"] == commit
    assert f"ignored: the tag {name}" in repository.ask(NIGHTLY).stdout


def test_a_missing_tag_version_or_repository_is_an_error(repository):
    repository.git("commit", "-q", "--allow-empty", "-m", "Empty")
    repository.git("tag", "v1.0.0")
    for name, reason in [("v1.0.0", "does not state its versions"), ("v2.0.0", "there is no tag v2.0.0")]:
        done = repository.ask(f"refs/tags/{name}")
        assert done.returncode == 1 and reason in done.stdout
    (repository.folder / ".git/HEAD").write_text("damaged")
    assert repository.ask(NIGHTLY).returncode == 1


def test_the_night_refreshes_the_tags_of_the_manual_the_chart_and_the_samples(repository):
    repository.tag("v1.0.0", etcd=None)
    pushed = repository.plan(NIGHTLY)["tags"].split()
    for file, pattern in [
        ("Documentation/CONTAINER.md", r"etcd:(\d[\d.]*)"),
        ("Documentation/CONTAINER.md", r"`(\S+)` \(for (?:etcd-operator|kubeadm)\)"),
        ("container/helm/Chart.yaml", r'appVersion: "(.+)"'),
        ("container/compose.yaml", r"swift-etcd:([\w.-]+)"),
        ("container/kubernetes/etcd.yaml", r"swift-etcd:([\w.-]+)"),
        ("container/kubernetes/kubeadm.yaml", r"imageTag: (\S+)"),
    ]:
        used = set(re.findall(pattern, (ROOT / file).read_text()))
        assert used and used <= set(pushed), file


def test_the_jobs_follow_the_plan(repository):
    repository.tag("v1.0.0")
    keys = set(repository.plan(NIGHTLY))
    _, plan, build, publish = re.split(r"^  (?:plan|build|publish):\n", WORKFLOW, flags=re.MULTILINE)
    assert set(re.findall(r"(\w+): \$\{\{ steps\.plan\.outputs\.\1 }}", plan)) == keys
    assert set(re.findall(r"needs\.plan\.outputs\.(\w+)", publish)) == keys
    # A shallow checkout has no other tags, so each pushed one would be the newest.
    assert "fetch-depth: 0" in plan
    assert "if: needs.plan.outputs.commit != ''" in build
    for job in [build, publish]:
        assert "ref: ${{ needs.plan.outputs.commit }}" in job and "git checkout" not in job
    assert re.findall(r"image-push \S+ ?(\S*)|cosign (sign) ", publish) == [('TAGS="$DATED"', ""), ("", "sign"), ('TAGS="$FOLLOWED"', "")]
