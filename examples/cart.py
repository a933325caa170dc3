"""Three writers fill one cart in `eventual` at the same time.

    python3 examples/cart.py 127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103
"""

import base64
import collections
import json
import sys
import threading
import time
import uuid

from client import call, nodes_from_arguments

NODES = nodes_from_arguments(__doc__)


def read(nodes, path):
    """The items of all siblings together, and the context that stands for them."""
    while True:
        status, headers, body = call(nodes[0], "GET", path)
        if status == 404:
            return set(), headers["KV-Context"]
        if status == 200:
            return set(json.loads(body)), headers["KV-Context"]
        if status == 300:
            carts = [json.loads(base64.b64decode(it["value_base64"])) for it in json.loads(body)["siblings"]]
            return set().union(*carts), headers["KV-Context"]
        pause_or_fail(nodes, status, body)


def add(nodes, path, item, sends_context):
    """Adding an item twice does no harm, so a write with an unknown outcome is simply repeated."""
    while True:
        items, context = read(nodes, path)
        headers = {"KV-Context": context} if sends_context else {}
        status, _, body = call(nodes[0], "PUT", path, json.dumps(sorted(items | {item})).encode(), headers)
        if status == 200:
            return
        pause_or_fail(nodes, status, body)


def pause_or_fail(nodes, status, body):
    if 400 <= status < 500:
        raise RuntimeError(body.decode())
    print(f"{body.decode()}; trying the next node", file=sys.stderr)
    nodes.rotate(-1)
    time.sleep(0.5)


def fill(sends_context):
    path = f"/v1/eventual/keys/cart-{uuid.uuid4()}"

    def shop(writer):
        nodes = collections.deque(NODES)
        nodes.rotate(-writer)
        for number in range(20):
            add(nodes, path, f"item {number} of writer {writer}", sends_context)

    writers = [threading.Thread(target=shop, args=[writer]) for writer in range(3)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    return len(read(collections.deque(NODES), path)[0])


print(f"with KV-Context: {fill(True)} of 60 items")
print(f"without it: {fill(False)} of 60 items")
