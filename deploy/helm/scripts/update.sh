# After an upgrade: replaces the outdated pods one by one, each only when it is safe to stop.
#
# An ill pod is safe to stop before all others, so it goes first. A new pod that does not become ready stops the update.
set -eu
. /mnt/scripts/common.sh

is_safe() {
    # One that is no member has nothing that the others need.
    members=$(admin members) || return
    ! echo "$members" | grep -q "^$1 " || admin members safe-to-stop "$1"
}

await_ready() {
    until kv ready --addr "https://$(address "$1")" --wait 60; do sleep 1; done
}

# An interrupted attempt to shrink may have taken a pod out of the service.
for name in $(names pods ",kv/serves=false"); do
    [ "${name##*-}" -ge "$NODES" ] || set_serves "$name" true
done
while :; do
    outdated=$(names pods ",kv/template!=$TEMPLATE")
    [ -n "$outdated" ] || break
    for name in $outdated; do
        is_safe "$name" || continue
        echo "replacing $name"
        api DELETE "namespaces/$NAMESPACE/pods/$name" >/dev/null
        [ "${name##*-}" -lt "$NODES" ] || continue 2
        until names pods ",kv/template=$TEMPLATE" | grep -qx "$name"; do sleep 1; done
        await_ready "$name"
        continue 2
    done
    echo "no outdated pod is safe to stop; waiting. See: kubectl exec $RELEASE-0 -- kv-admin status"
    sleep 5
done
# That includes added pods, and one that an earlier attempt has replaced. A restore begins only after this job.
[ "$RESTORE" = true ] || for number in $(seq 0 $((NODES - 1))); do await_ready "$RELEASE-$number"; done
echo "all pods are up to date"
[ -z "${MONITORING-}" ] || until admin auth user prometheus --role view; do sleep 5; done
