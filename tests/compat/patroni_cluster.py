"""Two PostgreSQL servers, of which Patroni makes one the primary with the help of three nodes."""

import contextlib
import json
import os
import signal

import tools
from processes import check, fetch_json, free_port, output, say, wait_for

# PostgreSQL refuses to run as root. In this user namespace, it has another id, and can still read the same files.
NOT_AS_ROOT = ["unshare", "--user", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []


class Databases:
    """The store and both servers. Leaving the `with` block kills the servers, which outlive their Patroni."""

    def __init__(self, processes, store_kind):
        self.processes, self.postgres, self.python = processes, tools.postgres(), tools.python("patroni")
        self.store = store_kind(processes, 3)
        self.ports = {name: {"sql": free_port(), "api": free_port()} for name in ["pg0", "pg1"]}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in self.ports:
            self.kill(name)

    def config(self, name):
        sql, api = (f"127.0.0.1:{self.ports[name][kind]}" for kind in ["sql", "api"])
        timers = {"ttl": 20, "loop_wait": 2, "retry_timeout": 9}
        return {
            "scope": "example",
            "name": name,
            "etcd3": {"hosts": list(self.store.addresses.values())},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"dcs": timers | {"synchronous_mode": True}, "initdb": ["no-sync", {"locale": "C"}]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": sql,
                "connect_address": sql,
                "bin_dir": str(self.postgres),
                "data_dir": str(self.processes.folder / name),
                "pgpass": str(self.processes.folder / f"{name}.pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": ""},
            },
        }

    def start(self):
        """Returns the names of the primary and of the standby, once every commit waits for the latter."""
        for name in self.ports:
            (self.processes.folder / f"{name}.yml").write_text(json.dumps(self.config(name)))
            self.processes.start(name, [*NOT_AS_ROOT, self.python, "-m", "patroni", f"{name}.yml"])

        def roles():
            members = fetch_json(f"http://127.0.0.1:{self.ports['pg0']['api']}/cluster")["members"]
            names = {member["role"]: member["name"] for member in members}
            return {"leader", "sync_standby"} <= names.keys() and (names["leader"], names["sync_standby"])

        return wait_for("a primary with a synchronous standby", roles, 120)

    def pids(self, name):
        """The processes of Patroni and of its PostgreSQL."""
        pids = [self.processes.running[name].pid] if name in self.processes.running else []
        with contextlib.suppress(FileNotFoundError):
            pids.append(int((self.processes.folder / name / "postmaster.pid").read_text().split()[0]))
        return pids

    def kill(self, name):
        for pid in self.pids(name):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        (self.processes.folder / name / "postmaster.pid").unlink(missing_ok=True)

    def url(self):
        """The address for clients, which leads to whichever server is the primary."""
        hosts = ",".join(f"127.0.0.1:{ports['sql']}" for ports in self.ports.values())
        return f"postgresql://postgres@{hosts}/postgres?target_session_attrs=read-write"

    def sql(self, statement):
        return output([self.postgres / "psql", "--no-psqlrc", "-At", "-c", statement, self.url()])


def run(processes, options):
    with Databases(processes, options.store) as databases:
        primary, standby = databases.start()
        databases.sql("create table numbers as select generate_series(1, 1000) as n")
        node = databases.store.leader()
        databases.kill(primary)
        processes.kill(node)
        say(f"killed the primary {primary} and the leading node {node}")
        port = wait_for("a new primary", lambda: databases.sql("show port"), 90)
        check(int(port) == databases.ports[standby]["sql"], f"the server at port {port} is not the standby")
        databases.sql("insert into numbers values (1001)")
        found = databases.sql("select count(distinct n) from numbers")
        check(found == "1001", f"the new primary has {found} of 1001 rows")
        say(f"{standby} is the primary, has every row, and accepts writes")


def example(processes, options):
    with Databases(processes, options.store) as databases:
        primary, _ = databases.start()
        pids = [*databases.pids(primary), processes.running[databases.store.leader()].pid]
        psql = f"{databases.postgres / 'psql'} '{databases.url()}'"
        say("PostgreSQL is ready, with a primary and a standby. In another terminal:\n")
        say(f"{psql} -c 'create table answers as select 42'")
        say(f"kill -9 {' '.join(map(str, pids))}    # the primary, its Patroni, and the node that leads")
        say(f"{psql} -c 'table answers'    # works again after about 20 s\n")
        say("Ctrl-C stops everything and removes the data.")
        signal.pause()
