"""The commands behind the Makefile's image targets."""

import argparse
import json
from pathlib import Path

from . import audit, deb, index, packages, plan, programs, recipe, registry, release, scan, tarball, verify


def main():
    parser = argparse.ArgumentParser(prog="imagetool", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    build = commands.add_parser("build", help="programs, layouts, docker archives, SBOMs")
    build.add_argument("variants", nargs="*", metavar="distroless|dev")
    alone = commands.add_parser("programs", help="the programs alone, as `build` puts them into the images")
    alone.add_argument("others", nargs="*", metavar="PRODUCT", help="further products, for tests")
    commands.add_parser("deb", help="the Debian package and the tar archive, from the programs built")
    sign = commands.add_parser("sign", help="signatures and attestations")
    sign.add_argument("key", type=Path)
    check = commands.add_parser("check", help="every blob, every signature")
    check.add_argument("public_key", type=Path)
    check.add_argument("release", type=Path, nargs="?", default=recipe.RELEASE)
    commands.add_parser("verify", help="a second build elsewhere gives the same digests")
    commands.add_parser("digests", help="the digests, as JSON")
    push = commands.add_parser("push", help="the images with their signatures, to a registry")
    push.add_argument("repository")
    push.add_argument("tags", nargs="*")
    join = commands.add_parser("index", help="one index of the releases of several architectures")
    join.add_argument("releases", type=Path, nargs="+")
    join.add_argument("--key", type=Path)
    join.add_argument("--folder", type=Path, default=recipe.WORK / "index")
    decide = commands.add_parser("plan", help="the commit that the release workflow builds, and the tags that it pushes")
    decide.add_argument("ref", help="refs/tags/NAME for a pushed tag, or a branch for the nightly run")
    commands.add_parser("audit", help="published fixes that the pins and the built images lack")
    commands.add_parser("scan", help="the scan for vulnerabilities that `push` begins with")
    update = commands.add_parser("update-lock", help="lock files as the archives are today")
    update.add_argument("only", nargs="?", choices=["debian"])
    arguments = parser.parse_args()
    if arguments.command == "build":
        release.build(arguments.variants or ["distroless", "dev"])
    elif arguments.command == "programs":
        # Tests can use the installed libraries if the locked packages are not available.
        programs.build(packages.fetch(recipe.LINKED_ARCHIVES, must=False))
        for name in arguments.others:
            programs.add(name)
    elif arguments.command == "deb":
        print(deb.build())
        print(tarball.build())
        release.write_sums()
    elif arguments.command == "sign":
        release.sign(arguments.key)
    elif arguments.command == "check":
        problems = verify.check_release(arguments.release, arguments.public_key)
        if problems:
            raise SystemExit("\n".join(problems))
        print(f"{arguments.release}: every byte and every signature is as it should be")
    elif arguments.command == "verify":
        release.verify_by_rebuilding()
    elif arguments.command == "digests":
        print(json.dumps(release.digests()))
    elif arguments.command == "push":
        registry.push(arguments.repository, arguments.tags)
    elif arguments.command == "index":
        index.join(arguments.releases, arguments.folder, arguments.key)
    elif arguments.command == "plan":
        plan.main(arguments.ref)
    elif arguments.command == "audit":
        audit.main()
    elif arguments.command == "scan":
        scan.check(release.images())
    elif arguments.command == "update-lock":
        packages.update_lock()
        if not arguments.only:
            programs.update_lock()


main()
