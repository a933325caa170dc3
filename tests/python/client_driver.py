"""Carries out the commands of `tests/tests/clients` with the Python client: one line of JSON in, and one out.

Usage: client_driver.py ADDRESSES TIMEOUT. Each character of a key or a value stands for one byte.
"""

import json
import sys
from contextlib import ExitStack

from kv_client import DELETE, Client, Compare, Error, Step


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
        return pairs(next(self.events).records)

    def position(self):
        return self.events.position

    def value(self, keyspace, key):
        record = self.keyspaces[keyspace].get(key)
        return [bool(record), None if record.value is None else record.value.decode("latin-1")]

    def discard(self, keyspace, key):
        return self.keyspaces[keyspace].update(key, lambda _: DELETE)

    def resume(self, keyspace, prefix, id):
        self.events = self.keyspaces[keyspace].watch(prefix, after=id)

    def copy(self, source, target):
        source = self.strong.get(source)
        old = self.strong.get(target)
        when = [
            Compare.revision(old.key, old.revision),
            Compare.created(old.key, old.created),
            Compare.version(old.key, old.version),
            Compare.value(old.key, old.value),
        ]
        put = Step.put(target, source.value, lifetime=source.lifetime, lease=source.lease)
        return bool(self.strong.transact(when=when, then=[put]))

    def attach(self, key):
        return self.strong.put(key, "leased", lease=self.granted)

    def free(self, key):
        self.strong.lease_by_id(self.strong.get(key).lease).revoke()

    def scan_errors(self):
        scan = self.keyspaces[b"causal"].scan()
        errors = 0
        for _ in range(3):
            try:
                next(scan, None)
            except Error:
                errors += 1
        return errors

    def disturb_update(self, key):
        def write_meanwhile(_old):
            self.strong.put(key, "inner")
            return "outer"

        return self.strong.update(key, write_meanwhile)

    def move(self, source, value, target):
        then = [Step.delete(source), Step.put(target, value), Step.get(target)]
        when = [Compare.value(source, value), Compare.absent(target)]
        outcome = self.strong.transact(when=when, then=then, otherwise=[Step.get_prefix(source)])
        return [bool(outcome), pairs(outcome.results[-1].records)]

    def lease(self, key, seconds):
        self.granted = self.strong.lease_in_shard_of(key, int(seconds))
        self.strong.transact(then=[Step.put(key, "leased", lease=self.granted)])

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
