#!/bin/sh
# Stops all nodes that `kv mgmt` has started on this machine. Their data is kept.
#
#   scripts/cluster-stop.sh
#
# KV_HOME selects the folder for data and logs, and KV the program. cluster-start.sh restarts the nodes.
set -eu

for profile in release debug; do
    built=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/$profile/kv
    if [ -z "${KV:-}" ] && [ -x "$built" ]; then KV=$built; fi
done
KV=${KV:-kv}
command -v "$KV" >/dev/null || {
    echo "cluster-stop: cannot find $KV; build it with cargo build --release, or set KV to its path" >&2
    exit 1
}

list=$("$KV" mgmt -r server -c list)
# All at once, so that the last nodes do not keep dialling the first.
echo "$list" | awk 'NR > 1 && $3 != "down" { print $2 }' |
    xargs -P 100 -I ADDRESS "$KV" mgmt -r server -c stop -h ADDRESS || exit 1
