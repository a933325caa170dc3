"""Changes as they happen. If its stream breaks, a watch continues after the last complete event, at any node."""

import json
import time
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass

import httpx

from ._errors import Compacted, Unavailable, lost, reported
from ._nodes import Nodes, retrying
from ._record import Data, Record, encoded, of_json

# A stream that lasted this many seconds has worked, even if nothing changed meanwhile.
STABLE = 10.0
PAUSE = 0.2

Messages = Generator[dict[str, str], None, None]


@dataclass(frozen=True)
class Event:
    """Keys that have changed together: in `strong` by one revision, in `eventual` only one."""

    id: str
    """The position after this event."""
    records: list[Record]
    """The new state of each key. A deleted key has no values."""


class Watch(Iterator[Event]):
    """An endless iterator over events. Use it in a `with` statement, or close it.

    It raises `Compacted` if it would miss changes, and `Unavailable` if no node has continued it within the client's
    timeout. A node that is silent for 30 seconds counts as lost.
    """

    def __init__(self, nodes: Nodes, keyspace: str, prefix: Data, current: bool) -> None:
        self._nodes, self._path = nodes, f"/v1/{keyspace}/watch?prefix={encoded(prefix)}"
        self._messages, first = retrying(nodes.timeout, lambda: self._open(current))
        self._events = self._follow(first, current)

    def __next__(self) -> Event:
        return next(self._events)

    def close(self) -> None:
        """Ends the watch. Call it from the thread that iterates."""
        self._events.close()
        self._messages.close()

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _open(self, current: bool) -> tuple[Messages, Event]:
        # Current values that are cut off are dropped, because the next attempt may lack some that they had.
        messages = _messages(self._nodes.stream(self._path + ("&current=true" if current else "")))
        records: list[Record] = []
        while True:
            message = next(messages)
            records += _records(message)
            if "id" in message:
                return messages, Event(message["id"], records)

    def _follow(self, first: Event, current: bool) -> Generator[Event, None, None]:
        if current:
            yield first
        position, failing_since = first.id, None
        while True:
            opened = time.monotonic()
            try:
                with closing(self._messages):
                    for message in self._messages:
                        if message.get("id", position) != position:
                            position, failing_since = message["id"], None
                        if records := _records(message):
                            yield Event(position, records)
            except (Unavailable, Compacted):
                now = time.monotonic()
                if failing_since is None or STABLE <= now - opened:
                    failing_since = now
                left = failing_since + self._nodes.timeout - now
                if left <= 0:
                    raise
            time.sleep(PAUSE)
            self._reopen(position, left)

    def _reopen(self, position: str, limit: float) -> None:
        path = f"{self._path}&after={encoded(position)}"
        self._messages = _messages(retrying(limit, lambda: self._nodes.stream(path)))


def _messages(response: httpx.Response) -> Messages:
    """The fields of each complete server-sent event. It raises `Unavailable` at the end."""
    message, rest = dict[str, str](), b""
    with closing(response), suppress(httpx.HTTPError):
        # `iter_lines` would also split at the line separators of Unicode, which JSON may contain.
        for chunk in response.iter_bytes():
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                if line:
                    name, _, value = line.decode().partition(": ")
                    message[name] = value
                else:
                    yield message
                    message = {}
    raise lost("the connection to the node was lost", is_write=False)


def _records(message: dict[str, str]) -> list[Record]:
    if message.get("event") == "end":
        raise reported(json.loads(message["data"]), is_write=False)
    if "event" in message or "data" not in message:
        return []
    data = json.loads(message["data"])
    return [of_json({"revision": data.get("revision"), **change}) for change in data.get("changes", [data])]
