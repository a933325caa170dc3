# Starts the node of this pod. The first three found the cluster, and all others join it.
set -eu
. /mnt/scripts/common.sh

founders= addresses=
for name in "$RELEASE-0" "$RELEASE-1" "$RELEASE-2"; do
    founders=${founders:+$founders,}$name@$(address "$name")
    addresses=${addresses:+$addresses,}$(address "$name")
done
case $KV_NAME in
"$RELEASE"-[012]) export KV_CLUSTER="$founders" KV_PARTITIONS="$PARTITIONS" ;;
*) export KV_JOIN="$addresses" ;;
esac
[ "$KV_NAME" != "$RELEASE-0" ] || export KV_ADMIN_PASSWORD_FILE=/mnt/secret/admin.password
[ ! -f /tmp/zone ] || export KV_ZONE="$(cat /tmp/zone)"
if [ -n "${RESTORE-}" ] && [ -n "${KV_CLUSTER-}" ]; then
    [ -p /tmp/restore ] || mkfifo /tmp/restore
    export KV_RESTORE=/tmp/restore
fi
exec kv node --advertise "$(address "$KV_NAME")" --data /mnt/data/node --secret-file /mnt/secret/cluster.secret \
    --tls-cert /mnt/secret/tls.crt --tls-key /mnt/secret/tls.key --tls-client-ca /mnt/secret/ca.crt
