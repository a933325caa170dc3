"""The `strong` keyspace, with its sessions, leases and locks."""

import json
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

import httpx

from ._errors import Conflict, Error, NotFound, Unavailable, Unknown, repeat_if_unknown
from ._keyspaces import V, scan, write_request
from ._nodes import Nodes, Request, retrying
from ._record import Data, Record, Span, as_bytes, encoded, key_path, lifetime_of, millis, of_json, of_response, seconds
from ._transaction import Compare, Outcome, Step, StepResult
from ._watch import Watch

# How often a client that waits looks whether a lock is free.
POLL = 0.1


class Sessions:
    """Writes that take effect at most once, however often they are sent. A session has one write at a time."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        # Each session that is not in use, with the number of its last write. `pop` and `append` are atomic.
        self._idle: list[tuple[str, int]] = []

    def write(self, request: Request) -> httpx.Response:
        while True:
            try:
                session, last = self._idle.pop()
            except IndexError:
                # One that nobody uses does no harm.
                opened = self._nodes.call(Request("POST", "/v1/strong/sessions", is_repeatable=True))
                session, last = opened.json()["session"], 0
            numbers = {"kv-session": session, "kv-seq": str(last + 1), "kv-ack": str(last)}
            try:
                response = self._until_known(replace(request, headers={**request.headers, **numbers}))
            except Error as error:
                if error.code == "session_expired" and last > 0:
                    continue
                # A write with an unknown outcome may still arrive, so no later one may say that it has ended.
                if not isinstance(error, Unknown):
                    self._idle.append((session, last + 1))
                raise
            self._idle.append((session, last + 1))
            return response

    def _until_known(self, request: Request) -> httpx.Response:
        doubts: list[Unknown] = []

        def attempt() -> httpx.Response:
            try:
                return self._nodes.call_once(request)
            except Unknown as error:
                doubts.append(error)
                raise Unavailable(str(error), error.code) from error

        try:
            return retrying(self._nodes.timeout, attempt)
        except Error as error:
            # Only a failed condition comes from the shard's record of the write, and so covers earlier attempts.
            if doubts and error.code != "condition_failed":
                raise doubts[-1] from None
            raise


class Strong:
    """The linearizable keyspace. Its writes are repeated without ever taking effect twice."""

    def __init__(self, nodes: Nodes, sessions: Sessions) -> None:
        self._nodes, self._write = nodes, sessions.write

    def get(self, key: Data) -> Record:
        """Reads a key. If it is absent, the record has no value."""
        return of_response(key, self._nodes.call(Request("GET", key_path("strong", key))))

    def put(self, key: Data, value: Data, *, lifetime: Span | None = None) -> int:
        """Stores a value, and returns its revision."""
        return int(self._write(write_request("strong", key, as_bytes(value), lifetime, {})).json()["revision"])

    def delete(self, key: Data) -> None:
        """Deletes a key, if it exists."""
        self._write(write_request("strong", key, None, None, {}))

    def update(self, key: Data, function: Callable[[bytes | None], V], *, lifetime: Span | None = None) -> V:
        """Replaces the value of a key by the result of a function, atomically; None stands for an absent key.

        The function is called again only if another write came in between, and so never after an unknown outcome. If
        that goes on until the timeout, the error is a `Conflict`. Without `lifetime`, the key keeps its lease or the
        rest of its lifetime.
        """
        deadline = time.monotonic() + self._nodes.timeout
        while True:
            read = self.get(key)
            value = function(read.value)
            condition = {"if-none-match": "*"} if read.revision is None else {"if-match": f'"{read.revision}"'}
            request = write_request("strong", key, value, lifetime_of(read) if lifetime is None else lifetime, condition)
            if value is not None and lifetime is None and read.lease:
                request = replace(request, path=f"{request.path}?lease={read.lease}")
            try:
                if value is not None or read.values:
                    self._write(request)
                return value
            except Conflict as error:
                if error.code != "condition_failed" or deadline <= time.monotonic():
                    raise

    def transact(
        self, *, when: Iterable[Compare] = (), then: Iterable[Step] = (), otherwise: Iterable[Step] = ()
    ) -> Outcome:
        """Carries out `then` if all conditions hold, and else `otherwise`, all at one revision.

        All keys must belong to one shard, as those with the same `{tag}` do.
        """
        body = {
            "if": [it.json for it in when],
            "then": [it.json for it in then],
            "else": [it.json for it in otherwise],
        }
        done = self._write(Request("POST", "/v1/strong/transaction", json.dumps(body).encode())).json()
        results = [StepResult(it.get("count", 0), list(map(of_json, it.get("records", [])))) for it in done["results"]]
        return Outcome(done["succeeded"], done["revision"], results)

    def scan(self, prefix: Data = "") -> Iterator[Record]:
        """The keys with a prefix, in ascending order."""
        return scan(self._nodes.call, "strong", prefix)

    def watch(self, prefix: Data = "", *, current: bool = False) -> Watch:
        """Every change of the keys with a prefix, from now on, exactly once.

        With `current`, the first event has all current values.
        """
        return Watch(self._nodes, "strong", prefix, current)

    def lease(self, key: Data, lifetime: Span) -> "Lease":
        """Creates a lease for the keys in the shard of `key`."""
        # A lease that nobody knows of ends without harm.
        body = json.dumps({"key": encoded(key), "ttl_ms": millis(lifetime)}).encode()
        granted = self._nodes.call(Request("POST", "/v1/strong/leases", body, is_repeatable=True))
        return Lease(self._nodes, granted.json()["id"])

    @contextmanager
    def lock(self, key: Data, *, lifetime: Span, wait: Span) -> Iterator["Lock"]:
        """Holds the lock with this key during a `with` statement, and renews its lease in the background.

        If this process stops, the lock is free again after `lifetime`. If others hold it for all of `wait`, the error
        is a `Conflict` with the code `lock_held`.
        """
        deadline = time.monotonic() + seconds(wait)
        while True:
            failure: Error = Conflict(f"another client holds the lock {key!r}; try again later", "lock_held")
            # Leaving this block revokes the lease, and so also a claim with an unknown outcome.
            with ExitStack() as stack:
                if not self.get(key).values:
                    lease, claim = self.lease(key, lifetime), None
                    stack.enter_context(lease._kept_alive(seconds(lifetime)))
                    try:
                        step = Step.put(key, lease.id, lease=lease.id)
                        claim = self.transact(when=[Compare.absent(key)], then=[step])
                    except (NotFound, Unknown):
                        advice = "Try again, with a longer lifetime if it is short"
                        failure = Unavailable(f"the lock {key!r} was not taken in time. {advice}", "lock_late")
                    if claim and claim.succeeded:
                        yield Lock(self, key, claim.revision)
                        return
            if deadline <= time.monotonic():
                raise failure
            time.sleep(POLL)


class Lease:
    """A lifetime that keys share. It ends unless it is renewed."""

    def __init__(self, nodes: Nodes, id: str) -> None:
        self._nodes, self.id = nodes, id
        self._renewal = Request("POST", f"/v1/strong/leases/{id}/renew", is_repeatable=True)

    def renew(self) -> None:
        """Gives it its whole lifetime again. Raises `NotFound` if it has ended."""
        self._nodes.call(self._renewal)

    def revoke(self) -> None:
        """Ends it, if it has not ended yet, and so deletes its keys."""

        def attempt() -> None:
            with suppress(NotFound):
                self._nodes.call(Request("DELETE", f"/v1/strong/leases/{self.id}"))

        repeat_if_unknown(attempt)

    @contextmanager
    def _kept_alive(self, lifetime: float) -> Iterator[None]:
        stop = threading.Event()
        # A frozen node must not take the whole lifetime.
        renewal = replace(self._renewal, wait=max(lifetime / 4, POLL))

        def keep_alive() -> None:
            pause = lifetime / 4
            while not stop.wait(pause):
                try:
                    self._nodes.call_once(renewal)
                    pause = lifetime / 4
                except NotFound:
                    return
                except Error:
                    pause = POLL

        threading.Thread(target=keep_alive, daemon=True).start()
        try:
            yield
        finally:
            stop.set()
            # If this fails, the lease ends by itself.
            with suppress(Error):
                self.revoke()


class Lock:
    """A lock that this process has taken, and may lose at any time, for example while it is paused.

    `token` is the fencing token: greater than that of every earlier holder. Send it to other systems, which must
    refuse a smaller one than they have seen.
    """

    def __init__(self, strong: Strong, key: Data, token: int) -> None:
        self._strong, self._key, self.token = strong, key, token

    def is_held(self) -> Compare:
        """The condition that the lock is still held, for a transaction in the shard of its key."""
        return Compare.created(self._key, self.token)

    def put(self, key: Data, value: Data) -> int:
        """Stores a value in the shard of the lock. If the lock is lost, raises a `Conflict` with `lock_lost`."""
        outcome = self._strong.transact(when=[self.is_held()], then=[Step.put(key, value)])
        if not outcome.succeeded:
            raise Conflict(f"the lock {self._key!r} is lost; nothing was changed. Take it again", "lock_lost")
        return outcome.revision
