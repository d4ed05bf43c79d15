#!/bin/sh
# Checks the Python files that ruff.toml does not exempt: all with ruff, and those outside Tests with mypy.
set -eu
cd "$(dirname "$0")/.."
python=${PYTHON:-.venv/bin/python}
status=0
"$python" -m ruff check --quiet || status=1
typed=$("$python" -m ruff check --show-files | sed "s|^$(pwd -P)/||" | grep '\.py$' | grep -v '^Tests/' || true)
# shellcheck disable=SC2086
[ -z "$typed" ] || "$python" -m mypy --no-error-summary $typed || status=1
exit "$status"
