# What the other scripts share. RELEASE, NAMESPACE and NODES describe the release.

# Runs kv as the user admin.
admin() {
    [ -n "$(find "$KV_TOKEN_FILE" -mmin -60 2>/dev/null)" ] ||
        kv auth login admin "$KV_TOKEN_FILE" </mnt/secret/admin.password || return
    kv "$@" && return
    status=$?
    # A new password ends all tokens, so the next call logs in again.
    [ $status != 7 ] || rm -f "$KV_TOKEN_FILE"
    return $status
}

# Calls Kubernetes, with a method, a path below /api/v1, and further options of curl.
api() {
    method=$1 path=$2
    shift 2
    account=/var/run/secrets/kubernetes.io/serviceaccount
    host=$KUBERNETES_SERVICE_HOST
    case $host in *:*) host=[$host] ;; esac
    curl --silent --show-error --fail --retry 5 --max-time 30 --cacert $account/ca.crt --request "$method" "$@" \
        --header "Authorization: Bearer $(cat $account/token)" "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/$path"
}

# Prints the names of the release's objects of a kind that match a further selector, the last one first.
names() {
    found=$(api GET "namespaces/$NAMESPACE/$1?labelSelector=app.kubernetes.io/instance=$RELEASE,app.kubernetes.io/name=kv$2") || return
    echo "$found" | grep -oE "\"name\": ?\"(data-)?$RELEASE-[0-9]+\"" | cut -d'"' -f4 | sort -urV
}

# Sets whether the service may send clients to a pod: true or false.
set_serves() {
    api PATCH "namespaces/$NAMESPACE/pods/$1" --header "Content-Type: application/merge-patch+json" \
        --data "{\"metadata\": {\"labels\": {\"kv/serves\": \"$2\"}}}" >/dev/null
}

address() {
    echo "$1.$RELEASE-nodes.$NAMESPACE.svc:7101"
}
