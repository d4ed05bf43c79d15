#!/bin/sh
# Sets up the sandbox of Tests/support/sandbox.sh: a bridge for the machines, without a way out.
set -eu
ip link add machines type bridge
ip link set machines up
