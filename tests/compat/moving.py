"""Moves keys from etcd to kv and on to another etcd, with the `sh` blocks of docs/from-etcd.md."""

import base64
import os
import re

import tools
from processes import check, run as run_command, say
from stores import Etcd, Kv, kv_program

# More than `make-mirror` reads at once.
KEYS = 1200


def script(last_step):
    """The commands that both directions share, followed by those under the heading of the last step."""
    document = (tools.HERE.parents[1] / "docs/from-etcd.md").read_text()
    shared, *endings = document.split("\n## Move the data\n")[1].split("\n### ")
    text = shared + next(ending for ending in endings if ending.startswith(last_step))
    return "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL))


def encode(data):
    return base64.b64encode(data).decode()


def contents(store):
    """The keys with their values, and the revision."""
    answer = store.call(store.names[0], "kv/range", {"key": "AA==", "range_end": "AA=="})
    return {record["key"]: record.get("value", "") for record in answer["kvs"]}, int(answer["header"]["revision"])


def move(processes, source, target, last_step):
    """Runs the commands while the source has a leased key. Returns the source's revision."""
    lease = source.etcdctl("lease", "grant", "600").split()[1]
    source.etcdctl("put", "lock", "held", "--lease", lease)
    (programs := processes.folder / "bin").mkdir(exist_ok=True)
    (programs / "kv").unlink(missing_ok=True)
    (programs / "kv").symlink_to(kv_program())
    variables = {"PATH": f"{programs}:{tools.etcd()}:{os.environ['PATH']}"}
    variables |= {"FROM": source.addresses[source.names[0]], "TO": target.addresses[target.names[0]]}
    shell = processes.start("move", ["timeout", "300", "bash", "-exo", "pipefail", "-c", script(last_step)], variables)
    check(shell.wait() == 0, f"the commands failed: {processes.log('move').read_text()[-1000:]}")
    processes.kill("move")
    return contents(source)[1]


def check_moved(store, expected, old_revision):
    found, revision = contents(store)
    check(found == expected, f"the keys or values differ; there are {len(found)} keys for {len(expected)}")
    check(revision > old_revision, f"the revision has gone back from {old_revision} to {revision}")
    read = run_command([tools.etcd() / "etcdctl", "--endpoints", store.urls[0], "get", "a", f"--rev={old_revision}"])
    check("has been compacted" in read.stderr, f"a revision of the old store is not compacted: {read.stderr}")
    say(f"{store.names[0]} has all {len(found)} keys, at revision {revision} after {old_revision}")


def run(processes, _):
    old, kv, new = Etcd(processes, name="old-etcd"), Kv(processes), Etcd(processes, name="new-etcd")
    expected = {encode(b"\xff\0key%d" % number): encode(os.urandom(number % 100)) for number in range(KEYS)}
    # Overwrites make the revision higher than copying alone would.
    for key, value in [*expected.items()] * 2:
        old.call(old.names[0], "kv/put", {"key": key, "value": value})
    check_moved(kv, expected, move(processes, old, kv, "Finish a move to kv"))
    revision = move(processes, kv, new, "Finish a move to etcd")
    processes.kill(name := new.names[0])
    new.commands[name] += ["--data-dir", "moved"]
    new.start(name)
    check_moved(new, expected, revision)
