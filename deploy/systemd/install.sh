#!/bin/sh
# Installs and starts a node. Run it as root, from the folder that `kv init` has written for this host.
#
# A second run replaces the program, the certificates and the list of hosts. It keeps all else in /etc/kv, and restarts
# nothing.
set -eu
cd "$(dirname "$0")"

[ -f kv ] || {
    echo "install: $PWD lacks the program; nothing was changed. Copy the folder with a tool that follows links, such as scp" >&2
    exit 1
}
./kv --version >/dev/null || {
    echo "install: this kv was built for another kind of machine; nothing was changed. Put the right one into $PWD" >&2
    exit 1
}
[ ! -e /etc/kv/ca.pem ] || cmp -s etc/ca.pem /etc/kv/ca.pem || {
    echo "install: this host has another authority, so its clients would be locked out; nothing was changed." \
        "Give kv init the folder of its cluster. To replace the authority, first remove /etc/kv/ca.pem" >&2
    exit 1
}
id kv >/dev/null 2>&1 || useradd --system --user-group --shell /usr/sbin/nologin kv
install -m 755 kv /usr/local/bin/kv
install -m 755 backup.sh /usr/local/bin/kv-backup
install -m 644 ./*.service ./*.timer /etc/systemd/system
install -m 750 -g kv -d /etc/kv
for file in etc/*; do
    case $file in
    *.pem | *.key) ;;
    *) [ ! -e "/etc/kv/${file#etc/}" ] || continue ;;
    esac
    install -m 640 -g kv "$file" /etc/kv
done
# With an outdated list, a node that loses its disk could found a second cluster, and a restore could wait for a host
# that is gone.
for option in KV_CLUSTER KV_JOIN; do
    sed -i "s/^$option=.*/$(grep "^$option=" etc/kv.env)/" /etc/kv/kv.env
done

systemctl daemon-reload
systemctl enable --now kv
[ ! -e /etc/kv/backup.env ] || systemctl enable --now kv-backup.timer
