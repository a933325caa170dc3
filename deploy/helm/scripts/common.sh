# What the other scripts share. RELEASE, NAMESPACE and NODES describe the release.

# Runs kv as the user admin.
admin() {
    [ -n "$(find "$KV_TOKEN_FILE" -mmin -60 2>/dev/null)" ] ||
        kv auth login admin "$KV_TOKEN_FILE" </mnt/secret/admin.password || return
    kv "$@"
}

# Calls Kubernetes, with a method and a path below /api/v1.
api() {
    account=/var/run/secrets/kubernetes.io/serviceaccount
    host=$KUBERNETES_SERVICE_HOST
    case $host in *:*) host=[$host] ;; esac
    curl --silent --show-error --fail --retry 5 --max-time 30 --cacert $account/ca.crt --request "$1" \
        --header "Authorization: Bearer $(cat $account/token)" "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/$2"
}

# Prints the names of the release's objects of a kind that match a further selector, the last one first.
names() {
    found=$(api GET "namespaces/$NAMESPACE/$1?labelSelector=app.kubernetes.io/instance=$RELEASE,app.kubernetes.io/name=kv$2") || return
    echo "$found" | grep -oE "\"name\": ?\"(data-)?$RELEASE-[0-9]+\"" | cut -d'"' -f4 | sort -urV
}

address() {
    echo "$1.$RELEASE-nodes.$NAMESPACE.svc:7101"
}

# Removes all members from number NODES on. A pod that has only just started may join meanwhile.
remove_surplus() {
    while :; do
        members=$(admin members) || return
        last=$(echo "$members" | grep -oE "^$RELEASE-[0-9]+ " | tr -d ' ' | sort -V | tail -1)
        [ "${last##*-}" -ge "$NODES" ] || return 0
        admin members remove "$last" || return
    done
}
