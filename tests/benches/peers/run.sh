#!/usr/bin/env bash
# Runs main.js in a network namespace that has only loopback, so that no peer can call out. See README.md.
set -euo pipefail
exec unshare --net sh -c 'ip link set lo up && exec "$@"' - \
  taskset -c "${LOAD_CORE:-0}" node "$(dirname "$0")/main.js" "$@"
