"""Clusters of kv and of etcd on loopback."""

import os
from pathlib import Path

import tools
from processes import check, fetch_json, free_port, output, wait_for

# The least that a node accepts.
BUDGET_MIB = 256


def kv_program():
    check("KV_BIN" in os.environ, "set KV_BIN to the program `kv`, or use `cargo xtask compat`")
    return Path(os.environ["KV_BIN"]).resolve()


class Cluster:
    """Members that answer the API of etcd. They are ready when the constructor returns."""

    token = None

    def __init__(self, processes, size=1, ports=None, name=None, options=()):
        self.processes, self.options = processes, options
        ports = ports or [free_port() for _ in range(size)]
        prefix = name or type(self).__name__.lower()
        self.addresses = {f"{prefix}{index}": f"127.0.0.1:{port}" for index, port in enumerate(ports)}
        self.names = list(self.addresses)
        self.urls = [f"http://{address}" for address in self.addresses.values()]
        self.commands = self.all_commands()
        self.start(*self.names)

    def start(self, *names):
        for name in names:
            self.processes.start(name, self.commands[name])
        for name in names:
            wait_for(f"{name} to answer a read", lambda: self.call(name, "kv/range", {"key": "AA=="}))

    def call(self, name, path, body):
        return fetch_json(f"http://{self.addresses[name]}/v3/{path}", body, self.token)

    def leader(self):
        def find():
            for name in self.names:
                status = name in self.processes.running and self.call(name, "maintenance/status", {})
                if status and status.get("leader") == status["header"]["member_id"]:
                    return name
            return None

        return wait_for("a leader", find)

    def etcdctl(self, *words):
        return output([tools.etcd() / "etcdctl", "--endpoints", ",".join(self.urls), *words])


class Kv(Cluster):
    def all_commands(self):
        members = ",".join(f"{name}@{address}" for name, address in self.addresses.items())
        node = [kv_program(), "node", "--cluster", members, "--memory", f"{BUDGET_MIB}MiB", *self.options]
        return {name: [*node, "--name", name, "--data", name] for name in self.names}

    def kv(self, *words, **options):
        return output([kv_program(), *words], env={"KV_ADDR": ",".join(self.addresses.values())}, **options)


class Etcd(Cluster):
    folder = staticmethod(tools.etcd)

    def all_commands(self):
        peers = {name: f"http://127.0.0.1:{free_port()}" for name in self.names}
        members = ",".join(f"{name}={url}" for name, url in peers.items())
        return {
            name: [
                *[self.folder() / "etcd", "--name", name, "--data-dir", name, "--initial-cluster", members],
                *["--listen-client-urls", url, "--advertise-client-urls", url, "--unsafe-no-fsync"],
                *["--listen-peer-urls", peers[name], "--initial-advertise-peer-urls", peers[name], *self.options],
            ]
            for name, url in zip(self.names, self.urls)
        }
