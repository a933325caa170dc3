"""The `eventual` and `causal` keyspaces, and the scan that all three share."""

import dataclasses
import threading
from collections.abc import Callable, Iterator
from typing import TypeVar

import httpx

from ._errors import Invalid
from ._nodes import Nodes, Request
from ._record import Data, Record, Span, as_bytes, encoded, key_path, lifetime_of, of_json, of_response
from ._watch import Watch

V = TypeVar("V", bound=Data | None)


def scan(call: Callable[[Request], httpx.Response], keyspace: str, prefix: Data) -> Iterator[Record]:
    """Reads a page when the last one is used up, each from any node, so the pages together are not a snapshot."""
    path = first = f"/v1/{keyspace}/keys?prefix={encoded(prefix)}"
    while True:
        page = call(Request("GET", path)).json()
        yield from map(of_json, page["records"])
        if page.get("next") is None:
            return
        path = f"{first}&after={page['next']}"


class Eventual:
    """The keyspace that stays available, and keeps concurrent writes as siblings."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    def get(self, key: Data) -> Record:
        """Reads a key. If it is absent, the record has no values."""
        return of_response(key, self._nodes.call(Request("GET", key_path("eventual", key))))

    def put(self, key: Data, value: Data, *, lifetime: Span | None = None) -> None:
        """Replaces whatever values the key has. To change a value, use `update`, which loses no concurrent write."""
        self._write(key, as_bytes(value), lifetime, {})

    def delete(self, key: Data) -> None:
        """Removes whatever values the key has."""
        self._write(key, None, None, {})

    def update(self, key: Data, function: Callable[[list[bytes]], V], *, lifetime: Span | None = None) -> V:
        """Reads a key, and replaces its values by the result of a function; None deletes them.

        The function must merge siblings, and is called once. Concurrent writes stay, as siblings for the next reader.
        Without `lifetime`, the new value ends when the old ones would have.
        """
        read = self.get(key)
        value = function(read.values)
        self.replace(read, value, lifetime=lifetime)
        return value

    def replace(self, read: Record, value: Data | None, *, lifetime: Span | None = None) -> None:
        """The second half of `update`: replaces or deletes exactly what `get` has returned."""
        if read.context is None:
            raise Invalid("only a record from a get can be replaced; nothing was changed", "invalid_context")
        self._write(read.key, value, lifetime_of(read) if lifetime is None else lifetime, {"kv-context": read.context})

    def scan(self, prefix: Data = "") -> Iterator[Record]:
        """The keys with a prefix, in no useful order."""
        return scan(self._nodes.call, "eventual", prefix)

    def watch(self, prefix: Data = "", *, current: bool = False) -> Watch:
        """The changes of the keys with a prefix, from now on. Close changes may merge, and an event may repeat.

        With `current`, the first event has all current values.
        """
        return Watch(self._nodes, "eventual", prefix, current)

    def _write(self, key: Data, value: Data | None, lifetime: Span | None, headers: dict[str, str]) -> None:
        self._nodes.call(write_request("eventual", key, value, lifetime, headers))


class Causal:
    """One user's view of `causal`. No call sees less than the earlier ones, whichever node it reaches."""

    def __init__(self, nodes: Nodes, context: str) -> None:
        self._nodes, self._context, self._turn = nodes, context.strip(), threading.Lock()

    @property
    def context(self) -> str:
        """All that this handle has seen, as text that can be kept in a cookie, and given to `Client.causal`."""
        return self._context

    def get(self, key: Data) -> Record:
        """Reads a key. If it is absent, the record has no value."""
        return of_response(key, self._call(Request("GET", key_path("causal", key))))

    def put(self, key: Data, value: Data) -> None:
        """Stores a value, after everything that this handle has seen. Of concurrent writes, only one stays."""
        self._call(write_request("causal", key, as_bytes(value), None, {}))

    def delete(self, key: Data) -> None:
        """Deletes a key, after everything that this handle has seen."""
        self._call(write_request("causal", key, None, None, {}))

    def scan(self, prefix: Data = "") -> Iterator[Record]:
        """The keys with a prefix, in no useful order. Each page counts as a read of this handle."""
        return scan(self._call, "causal", prefix)

    def _call(self, request: Request) -> httpx.Response:
        # Only nodes can merge contexts, so calls take turns.
        with self._turn:
            headers = {"kv-context": self._context} if self._context else {}
            response = self._nodes.call(dataclasses.replace(request, headers=headers))
            self._context = response.headers.get("kv-context", self._context)
            return response


def write_request(
    keyspace: str, key: Data, value: Data | None, lifetime: Span | None, headers: dict[str, str]
) -> Request:
    """A put, or a delete if there is no value."""
    if value is None:
        return Request("DELETE", key_path(keyspace, key), None, headers)
    return Request("PUT", key_path(keyspace, key, lifetime), as_bytes(value), headers)
