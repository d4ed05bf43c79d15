"""Decides what a run of the release workflow builds, and under which names it publishes that.

The workflow asks once, before it checks out a release, so the nightly run does not depend on that release's copy of this file.
"""

import re
import subprocess
import sys
from dataclasses import asdict, dataclass
from datetime import UTC, datetime

from . import recipe

# A suffix, as in v1.2.0-rc.1, marks a candidate. The name also becomes an image's tag, which cannot have semver's "+".
TAG_FORM = re.compile(r"v(\d+)\.(\d+)\.(\d+)(-[0-9A-Za-z.-]+)?")


@dataclass(frozen=True)
class Source:
    """The commit of a git tag, and the versions that its files state."""

    commit: str
    version: str
    etcd_version: str


@dataclass(frozen=True)
class Plan:
    commit: str
    # The images need a tag before they can be signed. They get the other `tags`, which people follow, only afterwards.
    dated: str
    tags: str
    latest: bool
    prerelease: bool


def fault(name: str, source: Source) -> str | None:
    """Why the git tag `name` cannot be published."""
    if not TAG_FORM.fullmatch(name):
        return f"the tag {name} has neither the form v1.2.3 nor v1.2.3-rc.1"
    if not source.version or not source.etcd_version:
        return f"the commit of the tag {name} does not state its versions"
    if name != f"v{source.version}":
        return f"the tag {name} differs from the version {source.version} in {recipe.VERSION_FILE.name}"
    return None


def decide(sources: dict[str, Source], pushed: str | None, day: str) -> Plan | None:
    """Plans the run for the git tag `pushed`, or else the nightly one, which has nothing to do before the first release."""
    if pushed and (reason := fault(pushed, sources[pushed]) if pushed in sources else f"there is no tag {pushed}"):
        raise SystemExit(reason)
    # A refused tag stays in the repository, and must not count as a release.
    releases = [name for name, source in sources.items() if not fault(name, source) and "-" not in name]
    newest = max(releases, key=lambda name: [int(number) for number in name[1:].split(".")], default=None)
    name = pushed or newest
    if name is None:
        return None
    source = sources[name]
    if name != newest:
        return Plan(source.commit, f"{source.version}-{day}", source.version, latest=False, prerelease=name not in releases)
    tags = [*recipe.usual_tags(source.etcd_version, source.version), "latest"]
    return Plan(source.commit, day, " ".join(tags), latest=True, prerelease=False)


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], capture_output=True, text=True)
    # `git grep` ends with 1 if it finds nothing.
    if done.returncode not in (0, 1):
        raise SystemExit(done.stderr.strip())
    return done.stdout.strip()


def stated(commit: str, file: str, constant: str) -> str:
    """The value of a constant in a commit. The file may have been in another folder then."""
    found = git("grep", "--no-color", "-h", "-o", "-E", f'(^|let ){constant} = "[^"]+"', commit, "--", f":(top)*/{file}")
    return found.split('"')[1] if found else ""


def read_tags() -> dict[str, Source]:
    commits = {name: git("rev-parse", f"refs/tags/{name}^{{commit}}") for name in git("tag", "--list", "v*").split()}
    return {
        name: Source(commit, stated(commit, recipe.VERSION_FILE.name, "projectVersion"), stated(commit, "imagetool/recipe.py", "VERSION"))
        for name, commit in commits.items()}


def main(ref: str) -> None:
    """Prints the plan for the repository in the working directory, as outputs of a step. `ref` is what has started the run."""
    pushed = ref.removeprefix("refs/tags/") if ref.startswith("refs/tags/") else None
    sources = read_tags()
    plan = decide(sources, pushed, datetime.now(UTC).strftime("%Y%m%d"))
    for name, source in sources.items():
        if reason := fault(name, source):
            print(f"ignored: {reason}", file=sys.stderr)
    if plan is None:
        print("there is no release to rebuild yet", file=sys.stderr)
        return
    for key, value in asdict(plan).items():
        print(f"{key}={str(value).lower() if isinstance(value, bool) else value}")
