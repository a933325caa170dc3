#!/bin/sh
# Builds the image, creates a subnet, and starts six containers with two causal shards. docs/causal.md shows how
# to use them, and clean.sh removes them.
#
#   scripts/build.sh
#
# The containers have the addresses 10.10.0.2 to 10.10.0.7, and are published at localhost:8082 to 8087. ENGINE
# selects the container engine: by default docker, or else podman.
set -eu

engine=${ENGINE:-$(command -v docker || command -v podman)} || {
    echo "build: cannot find docker or podman; install one of them, or set ENGINE" >&2
    exit 1
}
if "$engine" network inspect kv-causal >/dev/null 2>&1; then
    echo "build: the network kv-causal already exists; nothing was changed. Run scripts/clean.sh first" >&2
    exit 1
fi

subnet=10.10.0.0/16
hosts='2 3 4 5 6 7'
view=
for host in $hosts; do view=${view:+$view,}10.10.0.$host:8080; done

"$engine" build --tag kv-causal "$(dirname "$0")/.."
"$engine" network create --subnet $subnet kv-causal >/dev/null
for host in $hosts; do
    # A node trusts only the addresses in VIEW. Requests to a published port arrive from another private address, which
    # depends on the engine, and nodes that are added later are elsewhere in the subnet.
    # The health check of the image asks the node at KV_ADDR.
    "$engine" run --detach --name "kv-causal-$host" --network kv-causal --ip "10.10.0.$host" \
        --publish "127.0.0.1:808$host:8080" \
        --env "SOCKET_ADDRESS=10.10.0.$host:8080" --env "VIEW=$view" --env SHARD_COUNT=2 \
        --env KV_PLAIN_HTTP_FROM=private --env KV_PLAIN_LINKS_FROM=$subnet \
        --env KV_LISTEN=0.0.0.0:8080,0.0.0.0:8082 --env KV_ADDR=127.0.0.1:8080 \
        kv-causal >/dev/null
done

deadline=$(($(date +%s) + 60))
for host in $hosts; do
    until curl --silent --max-time 5 --noproxy '*' "127.0.0.1:808$host/key-value-store-view" | grep -qF "$view"; do
        if [ "$(date +%s)" -ge $deadline ]; then
            echo "build: kv-causal-$host does not see all nodes; check $engine logs kv-causal-$host" >&2
            exit 1
        fi
        sleep 0.2
    done
done
echo "six nodes in two shards serve localhost:8082 to localhost:8087"
