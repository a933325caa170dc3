"""Starts a node of kv from the flags of etcd, for etcd's end-to-end tests: `as_etcd.py KV FIXTURES FLAGS`.

This process becomes the node, so that it gets the signals of the tests. A child prints what they wait for.
"""

import argparse
import os
import sys
from urllib.parse import urlsplit

from processes import fetch_json, wait_for

kv, fixtures = sys.argv[1:3]
parser = argparse.ArgumentParser(allow_abbrev=False)
for flag in ["name", "data-dir", "listen-client-urls", "initial-cluster", "cert-file", "key-file", "trusted-ca-file"]:
    parser.add_argument(f"--{flag}")
parser.add_argument("--auto-tls", action="store_true")
flags, _ = parser.parse_known_args(sys.argv[3:])

# A node has one port for clients and members. The tests give clients the port below that for members.
peers = [member.split("=") for member in flags.initial_cluster.split(",")]
members = ",".join(f"{name}@127.0.0.1:{urlsplit(url).port - 1}" for name, url in peers)
command = [kv, "node", "--name", flags.name, "--data", flags.data_dir, "--cluster", members, "--log", "warn"]
if flags.auto_tls:
    command += ["--tls-cert", f"{fixtures}/server.crt", "--tls-key", f"{fixtures}/server.key.insecure"]
if flags.cert_file:
    command += ["--tls-cert", flags.cert_file, "--tls-key", flags.key_file]
    command += ["--tls-client-ca", flags.trusted_ca_file] if flags.trusted_ca_file else []

node = os.getpid()
if os.fork():
    os.execv(kv, command)

url = f"http://127.0.0.1:{urlsplit(flags.listen_client_urls.split(',')[0]).port}/v3/kv/range"
wait_for("the node", lambda: os.getppid() != node or fetch_json(url, {"key": "AA=="}), 30)
if os.getppid() == node:
    print("enabled capabilities for version 3.5\npublished", flush=True)
