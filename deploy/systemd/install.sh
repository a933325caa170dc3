#!/bin/sh
# Installs and starts a node. Run it as root, from the folder that `kv init` has written for this host.
#
# A second run replaces the program and the certificates, and lists added hosts. It keeps all else in /etc/kv, and
# restarts nothing.
set -eu
cd "$(dirname "$0")"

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
# A node that loses its disk must know the added hosts. Otherwise it could found a second cluster without them.
hosts=$(grep ^KV_CLUSTER= etc/kv.env)
case $hosts in
"$(grep ^KV_CLUSTER= /etc/kv/kv.env)",*) sed -i "s/^KV_CLUSTER=.*/$hosts/" /etc/kv/kv.env ;;
esac

systemctl daemon-reload
systemctl enable --now kv
[ ! -e /etc/kv/backup.env ] || systemctl enable --now kv-backup.timer
