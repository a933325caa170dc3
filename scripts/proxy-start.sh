#!/bin/sh
# Runs `kv proxy` in the foreground, until Ctrl-C or proxy-stop.sh ends it. `make run` and `make run_proxy` call this.
#
#   KV_HOME=FOLDER scripts/proxy-start.sh [OPTIONS] HOST:PORT...
#
# The script needs Linux. KV_HOME selects the folder for the process id, and KV the program.
set -eu

pid_file=${KV_HOME:?name the folder for the process id}/proxy.pid
mkdir -p "$KV_HOME"

# The proxy inherits descriptor 9, and so keeps the file open and locked until it ends.
exec 9>>"$pid_file"
flock --nonblock 9 || {
    echo "proxy-start: the proxy is already running; stop it with make stop" >&2
    exit 1
}

echo $$ >"$pid_file"
exec "${KV:-kv}" proxy "$@"
