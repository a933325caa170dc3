"""Lists 1 GB and deletes a million keys on three members of kv and of etcd, while a client uses another key.

The answers must be right, and kv must keep its leader and its memory budget. The times are only printed.
"""

import re
import threading
import time
from pathlib import Path

import tools
from aetcd import rpc
from differential import Client
from limits import count, fill, prefix
from processes import check, say
from stores import BUDGET_MIB, Etcd, Kv

KEYS = 1_000_000
VALUES, VALUE_BYTES = 10_000, 100_000


class NewestEtcd(Etcd):
    folder = staticmethod(tools.newest_etcd)


def beside_small_requests(address, work):
    """The result of some work, how long it took, and the 99th percentile of the small requests meanwhile."""
    client, times, is_done = Client(address), [], threading.Event()

    def ask():
        while not is_done.wait(0.01):
            for name, request in [("Put", rpc.PutRequest(key=b"other")), ("Range", rpc.RangeRequest(key=b"other"))]:
                began = time.monotonic()
                has_failed = isinstance(client.call(name, request), str)
                times.append(float("inf") if has_failed else time.monotonic() - began)

    (thread := threading.Thread(target=ask)).start()
    began = time.monotonic()
    try:
        result, took = work(), time.monotonic() - began
    finally:
        is_done.set()
        thread.join()
    return result, took, sorted(times)[len(times) * 99 // 100]


def peak_mib(process):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) // 1024


def measure(processes, store):
    """The seconds that the delete and the list take."""
    first, second, _ = store.addresses.values()
    client, kind = Client(first), "kv" if isinstance(store, Kv) else "etcd"
    term = lambda: store.call(store.names[0], "maintenance/status", {})["raftTerm"]
    fill(client, b"small/", KEYS)
    term_before = term()
    delete = lambda: client.calls["DeleteRange"](rpc.DeleteRangeRequest(**prefix(b"small/")), timeout=300).deleted
    deleted, deleting, p99 = beside_small_requests(second, delete)
    check((deleted, count(client, b"small/"), delete()) == (KEYS, 0, 0), f"{kind} has deleted {deleted} keys")
    say(f"{kind} deletes {KEYS:,} keys in {deleting:.1f} s; p99 of other requests {1000 * p99:.0f} ms")
    fill(client, b"large/", VALUES, VALUE_BYTES)
    # Decoding the answer here would hold up the other client.
    read, request = client.channel.unary_unary("/etcdserverpb.KV/Range"), rpc.RangeRequest(**prefix(b"large/"))
    answer, listing, p99 = beside_small_requests(second, lambda: read(request.SerializeToString(), timeout=300))
    check(len(rpc.RangeResponse.FromString(answer).kvs) == VALUES, f"the list of {kind} is incomplete")
    say(f"{kind} lists 1 GB in {listing:.1f} s; p99 of other requests {1000 * p99:.0f} ms")
    peak, elections = max(peak_mib(processes.running[name]) for name in store.names), int(term()) - int(term_before)
    say(f"{kind} has used up to {peak} MiB per member, and has had {elections} elections")
    check(kind == "etcd" or (peak <= 1.25 * BUDGET_MIB and not elections), "that is too much")
    for name in store.names:
        processes.kill(name)
    return deleting, listing


def run(processes, _):
    kv = measure(processes, Kv(processes, 3))
    # With its usual timeouts, etcd gives up on the delete.
    patient = ["--election-timeout=20000", "--heartbeat-interval=1000", "--quota-backend-bytes=8000000000"]
    etcd = measure(processes, NewestEtcd(processes, 3, options=patient))
    say(f"kv takes {kv[0] / etcd[0]:.2f} times as long as etcd to delete, and {kv[1] / etcd[1]:.2f} times to list")
