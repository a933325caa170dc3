# Before an upgrade: removes the members whose pods will go. Their claims go, too, because a removed node cannot return.
set -eu
. /mnt/scripts/common.sh

claims=$(names persistentvolumeclaims "")
claims=$(for claim in $claims; do [ "${claim##*-}" -lt "$NODES" ] || echo "$claim"; done)
[ -n "$claims" ] || exit 0
remove_surplus || {
    echo "a member has not handed its data over, so all pods stay. Bring them up, and upgrade again" >&2
    exit 1
}
for claim in $claims; do
    api DELETE "namespaces/$NAMESPACE/persistentvolumeclaims/$claim" >/dev/null
    echo "$claim ends with its pod"
done
