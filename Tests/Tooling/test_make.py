"""What `make run` and `make test` print, in a path with a space. Stand-ins replace Swift, the Python environment and the programs."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time

import pytest

from support import ROOT, run
from support.terminal import on_terminal

ERASE = "\r\x1b[K"
XCTEST_END = "Test Suite 'All tests' passed at 2027-01-03 06:53:37.447\n\t Executed 2 tests, with 0 failures (0 unexpected) in 0.1 seconds"
SWIFT_END = "✔ Test run with 3 tests in 1 suite passed after 0.043 seconds."
PYTEST_END = "55 passed, 2 skipped in 61.20s (0:01:01)"
BUILD_ERROR = "A.swift:1:28: error: cannot convert\n" + "1 | a line of context\n" * 300 + "the end of the error"
SWIFT_FAILURE = """✘ Test a() recorded an issue at T.swift:7:35: Expectation failed
↳ first line
  second line
✘ Test run with 3 tests in 1 suite failed after 0.020 seconds with 1 issue."""
PYTEST_FAILURE = "=== FAILURES ===\n___ test_a ___\n[1/2] a quoted line\nFAILED test_a\n1 failed, 54 passed in 3.10s"
SWIFT = f"""
case $1 in
--version) echo "swift-driver version: 1.148 Swift version ${{SWIFT_VERSION:-6.3.1}} (swift-RELEASE)" ;;
build)
    mkdir -p .build/release
    cp etcd .build/release
    printf '\\033[1m[1/2] Compiling Thing\\033[0m with a very long name %0200d\\n' 0
    sleep "${{BUILD_SECONDS:-0}}"
    [ -z "$BUILD_ERROR" ] || {{ echo "$BUILD_ERROR" >&2; exit 1; }}
    echo "Build complete!" ;;
test)
    test -d "$ETCD_GOLDEN" || exit 9
    printf '%s\\n' "{XCTEST_END}" "◇ Test b() started." "✔ Test b() passed after 0.001 seconds."
    echo "${{SWIFT_FAILURE:-{SWIFT_END}}}"
    [ -z "$SWIFT_FAILURE" ] ;;
esac
"""
# The failure is one that a second run mends, unless PYTEST_STATUS says otherwise.
PYTHON = f"""
[ "$1" != --version ] || {{ echo "Python ${{VENV_VERSION:-3.11.2}}"; exit; }}
case "$*" in *Tests/Interop) [ "$ETCD_UNDER_TEST" = "$PWD/.build/debug/etcd" ] || exit 9 ;; esac
echo "..... [100%]"
echo "${{PYTEST_FAILURE:-{PYTEST_END}}}"
exit "${{PYTEST_STATUS:-0}}"
"""
INSTALLERS_AND_CHECKERS = "install-tools.sh test-environment.sh unpack-program.sh install-bucket-servers.sh lint-python.sh planted-bugs.py"


def script(path, body):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    folder = tmp_path / "a checkout"
    shutil.copytree(ROOT / "dev", folder / "dev")
    for name in ("Tests/Golden", "container"):
        (folder / name).mkdir(parents=True)
    for name in ("Makefile", "container/release.mk"):
        shutil.copy(ROOT / name, folder / name)
    for name in INSTALLERS_AND_CHECKERS.split():
        script(folder / "dev" / name, "")
    script(folder / "swift", SWIFT)
    script(folder / ".venv/bin/python", PYTHON)
    script(folder / "etcd", 'echo "a member with:" $(env | grep ^ETCD_); exit "${MEMBER_STATUS:-0}"')
    python = f'[ "$1" != --version ] || {{ echo "Python ${{PYTHON_VERSION:-3.11.2}}"; exit; }}\nexec "{sys.executable}" "$@"'
    script(tmp_path / "bin/python3", python)
    for name in [name for name in os.environ if name.startswith(("MAKE", "ETCD_")) or name in ("CI", "FILTER", "PYTHON")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    monkeypatch.setenv("SWIFT", "./swift")
    monkeypatch.chdir(folder)
    return folder


def make(target, status=0, **variables):
    done = run("make", target, cwd=".", **variables)
    assert done.returncode == status and "\x1b" not in done.stdout, done.stdout
    return done.stdout


def test_passed_tests_print_only_steps_and_closing_lines(checkout):
    lines = make("test").splitlines()
    closing = [PYTEST_END, *[*XCTEST_END.split("\n"), SWIFT_END] * 3, PYTEST_END, *XCTEST_END.split("\n"), SWIFT_END]
    assert [line for line in lines if not line.startswith("== ")] == closing
    assert "== step 4 of 5: make unit" in lines and lines[0] == "== all output is in .build/logs/test.log"
    log = (checkout / ".build/logs/test.log").read_text()
    assert "[1/2] Compiling Thing with" in log and "✔ Test b() passed" in log and SWIFT_END in log


@pytest.mark.parametrize("status, variables", [
    (2, {"BUILD_ERROR": BUILD_ERROR}),
    (2, {"SWIFT_FAILURE": SWIFT_FAILURE}),
    (2, {"PYTEST_FAILURE": PYTEST_FAILURE, "PYTEST_STATUS": "1"}),
    (0, {"PYTEST_FAILURE": PYTEST_FAILURE}),
])
def test_failures_are_printed_in_full(status, variables):
    text = make("test", status, **variables)
    assert next(iter(variables.values())) in text and "step 5 of 5" in text
    assert "Compiling" not in text and "Test b()" not in text
    assert XCTEST_END in text or "BUILD_ERROR" in variables


@pytest.mark.parametrize("target", ["run", "test"])
def test_ci_prints_everything(target):
    assert "[1/2] Compiling Thing with" in make(target, CI="true")


def test_run_hands_only_the_users_settings_to_the_member():
    text = make("run", CI="false", ETCD_NAME="mine", ETCD_GO_PROGRAMS="/opt/go")
    assert text.endswith("a member with: ETCD_NAME=mine\n") and "Compiling" not in text


def test_run_fails_with_its_member():
    assert "listens" not in make("run", 2, MEMBER_STATUS="1")


def test_run_shows_the_errors_of_a_build_and_starts_nothing():
    text = make("run", 2, BUILD_ERROR=BUILD_ERROR)
    assert BUILD_ERROR in text and "a member" not in text


def test_a_terminal_shows_one_line_of_progress():
    _, *drawn, after = on_terminal(["make", "run"], TERM="xterm", COLUMNS="60", BUILD_SECONDS="0.5").split(ERASE)
    assert any("[1/2] Compiling Thing" in line for line in drawn)
    assert all(len(line) < 60 and "\n" not in line for line in drawn) and after == "a member with:\n"


def test_a_dumb_terminal_gets_no_control_characters():
    assert "\x1b" not in on_terminal(["make", "run"], TERM="dumb")


def test_ctrl_c_ends_the_tests_and_shows_what_has_failed(checkout):
    script(checkout / "dev/lint-python.sh", "echo an early failure; echo >begun; exec sleep 60")
    # A shell ignores the signal in its background jobs, and make would inherit that.
    with subprocess.Popen(
        ["make", "test"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as process:
        while process.poll() is None and not (checkout / "begun").exists():
            time.sleep(0.05)
        os.killpg(process.pid, signal.SIGINT)
        text = process.communicate(timeout=30)[0]
    assert process.returncode != 0 and "an early failure" in text and "step 2" not in text and "Traceback" not in text


@pytest.mark.parametrize("target, variables, error", [
    ("run", {"SWIFT_VERSION": "6.2.4"}, "Swift 6.2, which is too old: install Swift 6.3"),
    ("test", {"SWIFT_VERSION": "5.10"}, "Swift 5.10, which is too old"),
    ("test", {"SWIFT": "no-swift"}, "no-swift is missing"),
    ("test", {"PYTHON_VERSION": "3.9.18"}, "Python 3.9, which is too old: install Python 3.11"),
    ("test", {"VENV_VERSION": "3.10.1"}, "too old: delete the folder .venv"),
])
def test_an_old_tool_stops_before_the_build(checkout, target, variables, error):
    assert error in make(target, 2, **variables)
    assert not (checkout / ".build").exists()


@pytest.mark.parametrize("target", ["run", "test"])
def test_a_newer_tool_gets_one_warning(target):
    text = make(target, SWIFT_VERSION="6.10-dev", PYTHON_VERSION="3.14.0", VENV_VERSION="3.14.0")
    assert re.findall(r"Warning: .* is (.*), which is newer", text) == ["Swift 6.10", "Python 3.14"]


def test_a_member_needs_no_new_python():
    text = run("make", "run", cwd=".", PYTHON_VERSION="3.9.18").stdout
    assert "Python 3.9, which is too old" in text and text.endswith("a member with:\n")


def test_the_pages_name_the_versions_that_are_checked():
    versions = dict(re.findall(r"(?m)^(swift|python)=(.*)", (ROOT / "dev/check-version.sh").read_text()))
    assert f'target-version = "py{versions["python"].replace(".", "")}"' in (ROOT / "ruff.toml").read_text()
    for page in ("README.md", "Documentation/START.md"):
        assert all(f"{name.title()} {version}" in (ROOT / page).read_text() for name, version in versions.items()), page


def test_every_path_of_the_checkout_is_quoted():
    recipes = [line for line in (ROOT / "Makefile").read_text().splitlines() if line.startswith("\t")]
    assert [line for line in recipes if re.search(r'(?<!")\$\((CURDIR|PROGRAMS)\)', line)] == []
