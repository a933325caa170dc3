# Before an upgrade: removes the members whose pods will go. Their claims go, too, because a removed node cannot return.
set -eu
. /mnt/scripts/common.sh

refuse() {
    echo "$1, so all pods stay. $2" >&2
    exit 1
}

# Removes all members from number NODES on. A pod that has only just started may join meanwhile.
remove_surplus() {
    while :; do
        members=$(admin members) || return
        last=$(echo "$members" | grep -oE "^$RELEASE-[0-9]+ " | tr -d ' ' | sort -V | tail -1)
        [ "${last##*-}" -ge "$NODES" ] || return 0
        # A removed node refuses clients at once, but its probe fails only later. Kubernetes does not tell when every
        # machine has learnt of the new label.
        set_serves "$last" false && sleep 3
        admin members remove "$last" || { set_serves "$last" true; return 1; }
        removed="$removed$last "
    done
}

claims=$(names persistentvolumeclaims "")
claims=$(for claim in $claims; do [ "${claim##*-}" -lt "$NODES" ] || echo "$claim"; done)
[ -n "$claims" ] || exit 0
removed=' ' unused=
remove_surplus || refuse "a member has not handed its data over" "Bring them up, and upgrade again"
# If the first pods have lost their data and founded a second cluster, their list lacks those that still have it.
for claim in $claims; do
    name=${claim#data-}
    case $removed in
    *" $name "*) health=not_member ;;
    *) health=$(curl --silent --max-time 5 "http://$(address "$name")/health?serializable=true" || true) ;;
    esac
    case $health in
    *not_member*) unused="$unused $claim" ;;
    '') echo "$claim stays, because $name cannot say that it has no data. Delete it before you scale up again" ;;
    *) refuse "$name may be a member of another cluster" "See: kubectl exec $name -- kv-admin status" ;;
    esac
done
for claim in $unused; do
    api DELETE "namespaces/$NAMESPACE/persistentvolumeclaims/$claim" >/dev/null
    echo "$claim ends with its pod"
done
