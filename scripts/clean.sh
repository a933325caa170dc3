#!/bin/sh
# Removes what build.sh has created: all containers in its subnet with their data, the subnet, and the image.
#
#   scripts/clean.sh
#
# ENGINE selects the container engine: by default docker, or else podman.
set -eu

engine=${ENGINE:-$(command -v docker || command -v podman)} || {
    echo "clean: cannot find docker or podman; install one of them, or set ENGINE" >&2
    exit 1
}

# Fails if the engine is not running. The questions below could not tell that from "nothing is left".
"$engine" info >/dev/null

if "$engine" network inspect kv-causal >/dev/null 2>&1; then
    containers=$("$engine" ps --all --quiet --filter network=kv-causal)
    for container in $containers; do
        "$engine" rm --force --volumes "$container" >/dev/null
    done
    "$engine" network rm kv-causal >/dev/null
fi
if "$engine" image inspect kv-causal >/dev/null 2>&1; then
    "$engine" image rm kv-causal >/dev/null
fi
