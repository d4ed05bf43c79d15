#!/bin/bash
# Runs a command beside a Kubernetes of one node, with kubelet, containerd and CoreDNS, and with our image as the control plane's etcd.
# The node has namespaces and cgroups of its own and no route out, changes no setting of the machine, and ends with the command, or after
# four hours. It enforces neither network policies nor the sizes of volumes.
#
#     make chart-images
#     Tests/Chart/node/run.sh bash
#     $CHART_NODE/enter kubectl get nodes
#
# If CHART_KUBECONFIG names another cluster, which must have the images of .build-image/chart/images.tar, no node is started.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 COMMAND [ARGUMENT...]" >&2; exit 2; }
[ -z "${CHART_KUBECONFIG:-}" ] || exec "$@"
here=$(dirname "$(realpath "$0")")
export TOOLS=$here/../../../.build-image/chart
sandbox=$here/../../support/sandbox.sh

mapfile -t missing < <("$sandbox" --missing)
for program in nft curl; do command -v $program > /dev/null || missing+=("the program $program"); done
for file in node/bin/kubelet runtime/usr/bin/containerd images.tar; do [ -e "$TOOLS/$file" ] || missing+=("$file of make chart-images"); done
if [ ${#missing[@]} -gt 0 ]; then
    printf 'A node of Kubernetes needs %s.\n' "${missing[@]}" >&2
    echo "CHART_KUBECONFIG can name another cluster, such as kind's: see CONTRIBUTING.md." >&2
    exit 2
fi
TOOLS=$(realpath "$TOOLS")
# shellcheck disable=SC2016
exec "$sandbox" "$here/inside.sh" sh -c 'CHART_NODE=$SANDBOX exec "$@"' sh "$@"
