#!/bin/bash
# Runs a command beside a private Docker engine, which has a bridge network and a default route that leads nowhere.
# The engine shares no container, volume or port with the machine's, and ends with the command.
#
#     dev/install-docker.sh engine compose
#     Tests/Docker/engine/run.sh bash
#     $SANDBOX/enter docker info
#
# Published ports are reachable through `enter`, too. The exit status is 77 if this machine cannot run the engine.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 COMMAND [ARGUMENT...]" >&2; exit 2; }
here=$(dirname "$(realpath "$0")")
sandbox=$here/../../support/sandbox.sh
TOOLS=$(realpath -m "$here/../../../.build-image/docker")
export TOOLS

mapfile -t missing < <("$sandbox" --missing)
[ -d "$TOOLS/engine" ] || missing+=("the programs of \`dev/install-docker.sh engine\`")
if [ ${#missing[@]} -gt 0 ]; then
    printf 'A private Docker engine needs %s.\n' "${missing[@]}" >&2
    exit 77
fi
exec "$sandbox" "$here/inside.sh" "$@"
