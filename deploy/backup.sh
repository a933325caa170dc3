#!/bin/sh
# Saves a backup in a new folder, verifies it, and deletes all but the latest ones.
#
#   backup.sh FOLDER [HOW_MANY_TO_KEEP]
#
# KV_ADDR names the nodes, and KV_TOKEN_FILE the token of an administrator if the cluster has users.
set -eu

cd "$1"
keep=${2:-7}
[ "$keep" -ge 1 ] || { echo "keep at least one backup; nothing was changed" >&2; exit 2; }
exec 9>.lock
flock -n 9 || { echo "another backup is running in $1; nothing was changed" >&2; exit 1; }

# Only a verified backup gets a name with a date, so a failure never pushes a good one out.
rm -rf unfinished
kv backup unfinished
kv backup --verify unfinished
mv -T unfinished "kv-$(date -u +%Y-%m-%dT%H%M%SZ)"

printf '%s\n' kv-????-??-??T??????Z | sort -r | tail -n "+$((keep + 1))" | xargs -r rm -r
