"""Random requests for the API of etcd, of which some are malformed."""

from aetcd import rpc

# etcd's sort keeps ties in order only for up to 12 records, so there are no more keys than that.
KEYS = [b"\0", b"a", b"a\0", b"a\0\0", b"a\1", b"a/b", b"a\xff", b"b", b"b/", b"c", b"\xff", b"\xff\xff"]
BOUNDS = [*KEYS, b"a/", b"a0", b"bb", b"z"]
VALUES = [b"", b"\0", b"1", b"2", b"10", b"\xff", b"v" * 300]
LEASES = [1, 2, 3, 2**63 - 1, -5]
EXTREMES = [-1, -(2**63), 2**63 - 1]


class Requests:
    """Makes requests. The caller keeps `revision` and `compacted` up to date, so that most are about real data."""

    def __init__(self, random):
        self.random = random
        self.revision = self.compacted = 1

    def next(self):
        """The name of a call, and its request."""
        kinds = [
            (25, "Range", self.range),
            (20, "Put", self.put),
            (4, "DeleteRange", self.delete),
            (38, "Txn", self.txn),
            (4, "LeaseGrant", self.grant),
            (1, "LeaseRevoke", lambda: rpc.LeaseRevokeRequest(ID=self.lease())),
            (3, "LeaseTimeToLive", lambda: rpc.LeaseTimeToLiveRequest(ID=self.lease(), keys=self.chance(0.7))),
            (1, "LeaseKeepAlive", lambda: rpc.LeaseKeepAliveRequest(ID=self.lease())),
            (1, "LeaseLeases", rpc.LeaseLeasesRequest),
            (1, "Compact", self.refused_compaction),
            (0.3, "Txn", self.long_txn),
        ]
        _, call, make = self.random.choices(kinds, [kind[0] for kind in kinds])[0]
        return call, make()

    def chance(self, probability):
        return self.random.random() < probability

    def sometimes(self, probability, make):
        """A value, or `None` to leave the field out."""
        return make() if self.chance(probability) else None

    def keys(self):
        key = b"" if self.chance(0.01) else self.random.choice(BOUNDS)
        kind = self.random.random()
        if kind < 0.35:
            return {"key": key}
        if kind < 0.55:
            return {"key": self.random.choice([key, b"\0"]), "range_end": b"\0"}
        bounds = [key, self.random.choice(BOUNDS)]
        return dict(zip(["key", "range_end"], bounds if self.chance(0.1) else sorted(bounds)))

    def lease(self):
        return self.random.choice([0, 99] if self.chance(0.05) else LEASES)

    def some_revision(self):
        if self.chance(0.03):
            return self.random.choice(EXTREMES)
        if self.chance(0.15):
            return self.random.choice([self.compacted, self.revision]) + self.random.randint(-1, 1)
        return self.random.randint(max(self.compacted, self.revision - self.random.choice([10, 500])), self.revision)

    def range(self):
        filters = [f"{bound}_{field}_revision" for bound in ["min", "max"] for field in ["mod", "create"]]
        return rpc.RangeRequest(
            **self.keys(),
            **{name: self.sometimes(0.08, self.some_revision) for name in filters},
            limit=self.sometimes(0.4, lambda: self.random.choice([1, 1, 2, 3, 5, 12, -1])),
            revision=self.sometimes(0.35, self.some_revision),
            sort_order=self.sometimes(0.4, lambda: self.random.randrange(3)),
            sort_target=self.sometimes(0.4, lambda: self.random.randrange(5)),
            serializable=self.chance(0.2),
            keys_only=self.chance(0.15),
            count_only=self.chance(0.1),
        )

    def put(self):
        keeps_value, keeps_lease = self.chance(0.07), self.chance(0.07)
        return rpc.PutRequest(
            key=b"" if self.chance(0.01) else self.random.choice(KEYS),
            value=self.sometimes(0.1 if keeps_value else 1, lambda: self.random.choice(VALUES)),
            lease=self.sometimes(0.1 if keeps_lease else 0.25, self.lease),
            prev_kv=self.chance(0.5),
            ignore_value=keeps_value,
            ignore_lease=keeps_lease,
        )

    def delete(self):
        keys = {"key": self.random.choice(KEYS)} if self.chance(0.6) else self.keys()
        return rpc.DeleteRangeRequest(**keys, prev_kv=self.chance(0.5))

    def compare(self):
        operands = [
            ("version", lambda: self.random.randint(-1, 4)),
            ("create_revision", lambda: self.sometimes(0.7, self.some_revision) or 0),
            ("mod_revision", lambda: self.sometimes(0.7, self.some_revision) or 0),
            ("value", lambda: self.random.choice(VALUES)),
            ("lease", lambda: self.sometimes(0.6, self.lease) or 0),
        ]
        target = self.random.randrange(5)
        field, make = self.random.choice(operands) if self.chance(0.05) else operands[target]
        keys = {"key": self.random.choice(KEYS)} if self.chance(0.7) else self.keys()
        operand = {field: self.sometimes(0.97, make)}
        return rpc.Compare(**keys, **operand, target=target, result=self.random.randrange(4))

    def operation(self, depth):
        kinds = [
            (35, lambda: {"request_range": self.range()}),
            (35, lambda: {"request_put": self.put()}),
            (12, lambda: {"request_delete_range": self.delete()}),
            (15 if depth < 3 else 0, lambda: {"request_txn": self.txn(depth + 1)}),
            (0.3, dict),
        ]
        return rpc.RequestOp(**self.random.choices(kinds, [kind[0] for kind in kinds])[0][1]())

    def txn(self, depth=0):
        def several(make):
            return [make() for _ in range(self.random.choice([0, 1, 1, 1, 2, 2, 4]))]

        success, failure = (several(lambda: self.operation(depth)) for _ in range(2))
        return rpc.TxnRequest(compare=several(self.compare), success=success, failure=failure)

    def long_txn(self):
        """A transaction with about as many operations as are allowed, on one level or on two."""
        read = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"a", count_only=True))
        outer = self.random.choice([0, 1, 60])
        inner = rpc.TxnRequest(success=[read] * (128 - outer + self.random.randint(-1, 1)))
        return rpc.TxnRequest(success=[rpc.RequestOp(request_txn=inner)] + [read] * (outer - 1)) if outer else inner

    def grant(self):
        """A lease that outlasts the test, because two stores would not end it at the same point."""
        seconds = self.random.choice([100_000, 200_000, 9_000_000_000, 9_000_000_001])
        return rpc.LeaseGrantRequest(ID=self.random.choice(LEASES), TTL=seconds)

    def refused_compaction(self):
        revisions = [self.compacted, self.compacted - 1, self.revision + 1, 0, *EXTREMES]
        return rpc.CompactionRequest(revision=self.random.choice(revisions))

    def watch(self):
        starts = [0, self.compacted - 1, self.compacted, self.revision + self.random.randint(0, 5)]
        start = self.random.choice([*starts, self.random.randint(self.compacted, self.revision)])
        return rpc.WatchCreateRequest(
            **self.keys(),
            start_revision=start,
            filters=[kind for kind in [0, 1] if self.chance(0.15)],
            prev_kv=self.chance(0.6),
            watch_id=self.sometimes(0.4, lambda: self.random.choice([2, 50])),
            fragment=self.chance(0.2),
        )
