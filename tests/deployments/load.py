"""A client that keeps writing inside a container, and the check that no acknowledged write is lost."""

import contextlib

from processes import check, say, wait_for

# Each key is written once, in turn to each keyspace that keeps it on two disks. It prints the time and the outcome.
SCRIPT = """
trap exit TERM
number=0
while :; do
    for keyspace in strong eventual; do
        number=$((number + 1))
        kv put --keyspace $keyspace load/$number $number 2>&1
        status=$?
        echo "write $(date +%s) $keyspace $number $status"
    done
    sleep 0.2
done
"""


class Load:
    """`log` returns what the script has printed, and `kv` runs a command as an administrator."""

    def __init__(self, log, kv):
        self.log, self.kv = log, kv
        self.wait()

    def writes(self):
        lines = [line.split() for line in self.log().splitlines() if line.startswith("write ")]
        return [(int(it[1]), it[2], it[3], it[4] == "0") for it in lines if len(it) == 5]

    def wait(self):
        before = len(self.writes())
        wait_for("ten more writes", lambda: sum(it[3] for it in self.writes()[before:]) >= 10, 180)

    @contextlib.contextmanager
    def during(self, what, failures_max):
        """Checks that the cluster serves and keeps all writes while something happens, but for some that may fail."""
        before = len(self.writes())
        yield
        self.wait()
        writes = self.writes()[before:]
        failed = sum(not it[3] for it in writes)
        pause = max(later[0] - earlier[0] for earlier, later in zip(writes, writes[1:]))
        say(f"{what}: {failed} of {len(writes)} writes failed, and the slowest took about {pause} s")
        for message in [line for line in self.log().splitlines() if line.startswith("kv: ")][-failed:] if failed else []:
            say(f"  {message}")
        check(failed <= failures_max, f"at most {failures_max} writes may fail")
        self.check_kept(self.writes())

    def check_kept(self, writes):
        for keyspace in ["strong", "eventual"]:
            stored = set(wait_for("a scan", lambda: self.kv("scan", "--keyspace", keyspace, "load/")).splitlines())
            saved = {f"load/{it[2]}\t{it[2]}" for it in writes if it[1] == keyspace and it[3]}
            check(saved <= stored, f"{keyspace} has lost {sorted(saved - stored)[:10]}")

    def wait_until_healthy(self, members):
        wait_for("a healthy cluster", lambda: f"All {members} members are healthy" in self.kv("status"), 180)
