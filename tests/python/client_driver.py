"""Carries out the commands of `tests/tests/clients` with the Python client: one line of JSON in, and one out.

Usage: client_driver.py ADDRESSES TIMEOUT. Each character of a key or a value stands for one byte.
"""

import json
import sys
from contextlib import ExitStack

from kv_client import Client, Compare, Error, Step


def texts(record):
    return [value.decode("latin-1") for value in record.values]


def pairs(records):
    return [[record.key.decode("latin-1"), texts(record)] for record in records]


class Driver:
    def __init__(self, client):
        self.client, self.strong, self.held, self.call_count = client, client.strong(), ExitStack(), 0
        self.keyspaces = {b"eventual": client.eventual(), b"causal": client.causal(), b"strong": self.strong}

    def get(self, keyspace, key):
        return texts(self.keyspaces[keyspace].get(key))

    def put(self, keyspace, key, value):
        self.keyspaces[keyspace].put(key, value)

    def delete(self, keyspace, key):
        self.keyspaces[keyspace].delete(key)

    def scan(self, keyspace, prefix):
        return pairs(self.keyspaces[keyspace].scan(prefix))

    def add(self, key, item):
        def merge(carts):
            self.call_count += 1
            return b" ".join(sorted({item}.union(*map(bytes.split, carts))))

        return self.client.eventual().update(key, merge).decode()

    def increment(self, key):
        def following(value):
            self.call_count += 1
            return str(int(value or 0) + 1)

        return int(self.strong.update(key, following))

    def calls(self):
        return self.call_count

    def context(self):
        return self.keyspaces[b"causal"].context

    def adopt(self, context):
        self.keyspaces[b"causal"] = self.client.causal(context.decode())

    def watch(self, keyspace, prefix):
        self.events = self.keyspaces[keyspace].watch(prefix, current=True)

    def next(self):
        self.event = next(self.events)
        return pairs(self.event.records)

    def position(self):
        return self.event.id

    def move(self, source, value, target):
        then = [Step.delete(source), Step.put(target, value), Step.get(target)]
        when = [Compare.value(source, value), Compare.absent(target)]
        outcome = self.strong.transact(when=when, then=then, otherwise=[Step.get_prefix(source)])
        return [bool(outcome), pairs(outcome.results[-1].records)]

    def lease(self, key, seconds):
        self.granted = self.strong.lease(key, int(seconds))
        self.strong.transact(then=[Step.put(key, "leased", lease=self.granted.id)])

    def renew(self):
        self.granted.renew()

    def revoke(self):
        self.granted.revoke()

    def lock(self, key, lifetime, wait):
        self.taken = self.held.enter_context(self.strong.lock(key, lifetime=int(lifetime), wait=int(wait)))
        return self.taken.token

    def fenced(self, key, value):
        self.taken.put(key, value)

    def unlock(self):
        self.held.close()


driver = Driver(Client.from_env(sys.argv[1], timeout=int(sys.argv[2])))
for line in sys.stdin:
    name, *words = json.loads(line)
    try:
        reply = {"ok": getattr(driver, name)(*(word.encode("latin-1") for word in words))}
    except Error as error:
        reply = {"error": f"{type(error).__name__} {error.code}: {error}"}
    print(json.dumps(reply), flush=True)
