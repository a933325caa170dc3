#!/bin/sh
# Saves a backup in a new file, verifies it, and deletes all but the latest ones of the same cluster.
#
#   backup.sh FOLDER [HOW_MANY_TO_KEEP]
#
# KV_ADDR names the nodes. If the cluster has users, KV_ADMIN_PASSWORD_FILE has the password of the user admin, which
# unlike a token never expires. Or else KV_TOKEN_FILE has the token of an administrator.
set -eu
umask 077

folder=$(cd "$1" && pwd)
keep=${2:-7}
[ "$keep" -ge 1 ] || { echo "keep at least one backup; nothing was changed" >&2; exit 2; }
exec 9>"$folder/.lock"
flock -n 9 || { echo "another backup is running in $1; nothing was changed" >&2; exit 1; }
rm -rf "$folder/unfinished"
trap 'rm -f "$folder/.token" "$folder/unfinished"' EXIT

if [ -n "${KV_ADMIN_PASSWORD_FILE-}" ]; then
    export KV_TOKEN_FILE="$folder/.token"
    kv auth login admin "$KV_TOKEN_FILE" <"$KV_ADMIN_PASSWORD_FILE"
fi

# Only a verified backup gets a name with a date, so a failure never pushes a good one out.
kv backup - >"$folder/unfinished"
cd "$folder"
report=$(TMPDIR=. kv backup --verify unfinished)
echo "$report"
cluster=$(echo "$report" | sed -n 's/^saved  *from cluster \([0-9a-f]*\) .*/\1/p')
[ -n "$cluster" ] || { echo "kv does not name the cluster; use the kv of this script's release" >&2; exit 1; }
new="kv-$(date -u +%Y-%m-%dT%H%M%SZ)-$cluster"
mv -T unfinished "$new"
sync .

# Nodes that have lost their data may have founded an empty cluster. Its backups must not push out those with the data.
# Later dates come from a wrong clock, now or then. Such backups stay, and push none out.
printf '%s\n' kv-????-??-??T??????Z-"$cluster" | sort -r | sed -n "/^$new\$/,\$p" | tail -n "+$((keep + 1))" | xargs -r rm -r
for name in kv-????-??-??T??????Z*; do
    [ "${name##*-}" = "$cluster" ] ||
        echo "$name stays, because it may be of another cluster. Delete it once you are sure that no keys are missing" >&2
done
