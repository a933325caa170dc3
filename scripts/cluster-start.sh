#!/bin/sh
# Starts a cluster of N nodes on this machine, in the background. Restarts those that are stopped.
#
#   scripts/cluster-start.sh N [FIRST_PORT]
#
# It uses `kv mgmt`, which needs Linux. KV_HOME selects the folder for data and logs, and KV the program.
set -eu

die() {
    echo "cluster-start: $*" >&2
    exit 1
}

count=${1:-}
first=${2:-7101}
case $count in
'' | *[!0-9]*) die "name the number of nodes, from 1 to 100: scripts/cluster-start.sh N [FIRST_PORT]" ;;
esac
case $first in
'' | *[!0-9]*) die "$first is not a port; name the first of $count free consecutive ports" ;;
esac
[ "$count" -ge 1 ] && [ "$count" -le 100 ] || die "cannot start $count nodes; choose from 1 to 100"
[ "$first" -ge 1 ] && [ $((first + count)) -le 65536 ] || die "there are not $count ports from $first on; choose a lower first port"

for profile in release debug; do
    built=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/$profile/kv
    if [ -z "${KV:-}" ] && [ -x "$built" ]; then KV=$built; fi
done
KV=${KV:-kv}
command -v "$KV" >/dev/null || die "cannot find $KV; build it with cargo build --release, or set KV to its path"

server() {
    "$KV" mgmt -r server "$@"
}

# Runs a command of `kv mgmt` for each of the addresses in the input, eight at a time.
each() {
    xargs -P 8 -I ADDRESS "$KV" mgmt -r server -c "$1" -h ADDRESS
}

known=$(server -c list 2>/dev/null) || true
new='' down=''
port=$first
while [ "$port" -lt $((first + count)) ]; do
    address=127.0.0.1:$port
    health=$(echo "$known" | awk -v address="$address" '$2 == address { print $3 }')
    case $health in
    '') new="$new$address
" ;;
    down) down="$down$address
" ;;
    **) echo "$address is already running" ;;
    esac
    port=$((port + 1))
done

printf %s "$down" | each restart
# If there is no cluster to join, the first node founds one. Stopped nodes at other ports stay as they are.
running=$(echo "$known" | awk 'NR > 1 && $3 != "down"')
if [ -z "$running$down" ]; then
    # Each node needs several partitions for an even share of the keys.
    partitions=64
    while [ "$partitions" -lt $((4 * count)) ]; do partitions=$((2 * partitions)); done
    export KV_PARTITIONS="${KV_PARTITIONS:-$partitions}"
    server -c start -h "127.0.0.1:$first"
    unset KV_PARTITIONS
    new=$(printf %s "$new" | tail -n +2)
fi
printf %s "$new" | each join
