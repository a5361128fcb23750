#!/usr/bin/env bash
# Runs process-test with its replicas on the three hosts of ctest/wan/network.sh.
#
#   with_network.sh LINK_EMULATOR ROUND_TRIP_MS PROCESS_TEST ARGUMENT...
#
# The driver finds the network through the MAKO_TEST_ variables below. The exit status is the
# driver's, or 77 if this machine does not allow the network.
set -euo pipefail
if [ $# -lt 3 ]; then
  echo "Usage: $0 LINK_EMULATOR ROUND_TRIP_MS PROCESS_TEST ARGUMENT..." >&2
  exit 2
fi
# shellcheck source=ctest/wan/network.sh
. "$(dirname "$0")/../wan/network.sh"
network_isolate "$@"
network_start "$1"
network_links "$2"

TMPDIR=$(mktemp -d -t mako-raft-network-XXXXXX)
export TMPDIR
# A failed run leaves its files behind.
trap 'rm -f "$TMPDIR/hosts"; rmdir --ignore-fail-on-non-empty "$TMPDIR"' EXIT

# These mounts are private to the namespace. nscd would answer from the machine's /etc/hosts.
touch "$TMPDIR/hosts"
mount --bind "$TMPDIR/hosts" /etc/hosts || network_skip "cannot mount a private /etc/hosts"
if [ -d /run/nscd ]; then mount -t tmpfs none /run/nscd; fi

export MAKO_TEST_NAMESPACES="${network_namespaces[*]}"
export MAKO_TEST_LINK_COMMANDS=/proc/$$/fd/$network_commands
export MAKO_TEST_LINK_ANSWERS=/proc/$$/fd/$network_answers
export MAKO_TEST_HOSTS_FILE=$TMPDIR/hosts
"${@:3}"
