"""Lets programs that were written for etcd test kv. `cargo xtask compat` builds kv and calls this.

To call it directly, set KV_BIN to the program `kv`.
"""

import argparse
import importlib
import random
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True

import tools
from processes import Failure, Processes
from stores import Etcd, Kv

# The module and the function of each part.
PARTS = {
    "differential": ("differential", "run"),
    "limits": ("limits", "run"),
    "large": ("large", "run"),
    "kubernetes": ("kubernetes_checks", "run"),
    "aetcd": ("suites", "aetcd"),
    "etcd3": ("suites", "etcd3"),
    "etcd-client": ("suites", "etcd_client"),
    "e2e": ("suites", "end_to_end"),
    "patroni": ("patroni_cluster", "run"),
    "node": ("programs", "node"),
    "seaweedfs": ("programs", "seaweedfs"),
    "minio": ("programs", "minio"),
    "terraform": ("programs", "terraform"),
    "vault": ("programs", "vault"),
    "apscheduler": ("programs", "apscheduler"),
    "moving": ("moving", "run"),
}
EXAMPLES = {"kubernetes": ("control_plane", "example"), "patroni": ("patroni_cluster", "example")}


def parse():
    parser = argparse.ArgumentParser(prog="cargo xtask compat", description="Test kv with programs for etcd.")
    parser.add_argument("part", nargs="?", choices=PARTS, help="run only this part")
    parser.add_argument("--example", choices=EXAMPLES, help="start this on three nodes, and keep it until Ctrl-C")
    parser.add_argument("--comparisons", type=int, default=100_000, help="how many answers `differential` compares")
    parser.add_argument("--seed", type=int, default=random.getrandbits(32), help="the seed of its requests")
    parser.add_argument("--only", metavar="PATTERN", help="run only these tests of a suite")
    on_etcd = "test etcd instead of kv, to check the tests themselves"
    parser.add_argument("--on-etcd", dest="store", action="store_const", const=Etcd, default=Kv, help=on_etcd)
    return parser.parse_args()


def run_part(name, module, function, options):
    """Returns whether the part has passed. Only if it has not, its folder is kept."""
    print(f"==> {name}", flush=True)
    folder, start = Path(tempfile.mkdtemp(prefix=f"kv-{name}-")), time.monotonic()
    try:
        if name in ["differential", "limits", "large"]:
            tools.import_from("aetcd")
        with Processes(folder) as processes:
            getattr(importlib.import_module(module), function)(processes, options)
    except Failure as failure:
        print(f"    {name} failed: {failure}\n    logs and data are in {folder}", flush=True)
        return False
    except KeyboardInterrupt:
        shutil.rmtree(folder, ignore_errors=True)
        sys.exit(0 if getattr(options, "example", None) else 130)
    shutil.rmtree(folder, ignore_errors=True)
    print(f"    {name} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main():
    options = parse()
    for number in [signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, signal.default_int_handler)
    if options.example:
        parts = {options.example: EXAMPLES[options.example]}
    else:
        parts = {name: part for name, part in PARTS.items() if options.part in [None, name]}
    if failed := [name for name, part in parts.items() if not run_part(name, *part, options)]:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
