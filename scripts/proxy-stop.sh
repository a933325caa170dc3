#!/bin/sh
# Stops the proxy that proxy-start.sh has started with the same KV_HOME, and waits for its end. `make stop` calls this.
#
#   KV_HOME=FOLDER scripts/proxy-stop.sh
set -eu

pid_file=${KV_HOME:?name the folder for the process id}/proxy.pid
[ -e "$pid_file" ] || exit 0

# Another process may have the id by now. Only the proxy has the file open as descriptor 9.
pid=$(cat "$pid_file")
[ "/proc/$pid/fd/9" -ef "$pid_file" ] || exit 0

# The proxy may have just ended by itself. The lock below decides whether it is gone.
kill "$pid" || true
flock --wait 60 "$pid_file" true || {
    echo "proxy-stop: the proxy, process $pid, is still running after 60 seconds" >&2
    exit 1
}
echo "the proxy has stopped"
