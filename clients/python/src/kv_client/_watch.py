"""A watch reports the changes of the keys with a prefix, and outlasts the failure of a node.

A watch reads from a stream: the endless response of one node, in the format of server-sent events. The id of an event
is its position. If the stream breaks, the watch opens another at any node, and asks for the changes after its position.

Nodes keep old changes only for a while, and answer `Compacted` if those are gone. If no node has them, a watch that
began with the current values of its keys reads all values again. It remembers which keys it has reported, so that it
can also report those that were deleted meanwhile. Any other watch raises the error.

A signal handler, such as that of Ctrl-C, can interrupt a read with an exception at any line. The order of the
assignments below ensures that the next read still loses no event.
"""

import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.client import HTTPResponse
from typing import Any, NoReturn

from ._arguments import Data, as_word, encoded
from ._clock import now
from ._connections import Stream
from ._errors import Compacted, Error, Unavailable, lost, reported
from ._nodes import Nodes, retrying
from ._process import PerProcess
from ._record import Record, of_json
from ._wire import NoResponse, parse_json, read_line

# A stream that lasted this many seconds has worked, even if nothing changed meanwhile.
STABLE = 1.0
# The seconds between a broken stream and the next attempt.
PAUSE = 0.2


@dataclass(frozen=True)
class Event:
    """Keys that have changed together: in `strong` by one revision, in `eventual` only one."""

    id: str
    """The position after this event. A later watch can continue `after` it."""
    records: list[Record]
    """The new state of each key. The record of a deleted key is false."""
    is_current: bool = False
    """Whether the records are all current values. If the watch has begun again, the keys that were deleted meanwhile
    come first, and the single changes since the last event are lost."""


@dataclass
class _Reader:
    """What one process needs to read a watch. A forked child continues with its own."""

    stream: Stream = field(default_factory=Stream)
    mutex: Any = field(default_factory=threading.Lock)
    """Held by the thread that reads."""
    unread: HTTPResponse | None = None
    """The rest of the stream. None while it is being read, so that an interrupted read is never continued."""
    opened: float = 0.0
    """When the stream was opened, by `now`."""


class Watch(Iterator[Event]):
    """An iterator over events, which ends only when it is closed. Use it in a `with` statement, or close it.

    It raises `Unavailable` if it has no stream for the client's timeout. If it would miss changes, it begins again if
    it began with the current values, and otherwise raises `Compacted`. After any exception, the next call tries to
    continue at its `position`.
    """

    def __init__(
        self, nodes: Nodes, keyspace: str, prefix: Data, current: bool, after: Event | str | bytes | None
    ) -> None:
        if current and after is not None:
            raise ValueError("a watch can begin with the current values or after an event, but not both")

        self._nodes = nodes
        self._path = f"/v1/{keyspace}/watch?prefix={encoded(prefix)}"
        self._reader = PerProcess(_Reader)
        self._is_closed = False
        # The keys that exist according to the events so far, if the watch began with the current values.
        self._keys: set[bytes] | None = set() if current else None

        start = "&current=true" if current else ""
        if after is not None:
            # `after` is either an event or the id of one.
            event_id = as_word(getattr(after, "id", after), "the id of an event")
            start = "&after=" + encoded(event_id)

        try:
            first = retrying(nodes.timeout, lambda: self._open(start))
        except BaseException:
            self.close()
            raise

        self._position = first.id
        # An event that has been read but not returned, such as the current values.
        self._pending = first if current else None

    @property
    def position(self) -> str:
        """The id of the last event, or a later one if nothing has changed since. A watch can continue `after` it."""
        return self._position

    def __next__(self) -> Event:
        if self._is_closed:
            raise StopIteration

        reader = self._reader.get()
        event = None
        try:
            with reader.mutex:
                event = self._follow(reader)
            return event
        except BaseException as error:
            # An interruption can come after the event has been read. The next call then returns it.
            if event is not None:
                self._pending = event
            # Closing makes the thread that waits for an event fail.
            if self._is_closed and isinstance(error, Error):
                raise StopIteration from None
            raise
        finally:
            if reader.stream.has_ended:
                _disconnect_if_idle(reader)

    def close(self) -> None:
        """Ends the iteration in this process. Any thread or signal handler may do so, at any time."""
        self._is_closed = True
        reader = self._reader.get()
        reader.stream.end()
        _disconnect_if_idle(reader)

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a watch cannot be copied; begin another one with after=watch.position")

    def _follow(self, reader: _Reader) -> Event:
        """Waits for the next event. Replaces each stream that breaks, until the outage is longer than the timeout."""
        # The seconds without a stream, since the last one that worked.
        outage = 0.0
        # How many streams in a row have ended because their nodes lacked changes.
        compacted_streams = 0

        self._nodes.connections.check_open()
        reader.stream.check_open()
        # An earlier call has failed or was interrupted, and has left no stream to continue.
        if reader.unread is None and self._pending is None:
            self._reconnect(self._nodes.timeout)

        # The loop ends without returning only if an event is pending, such as the current values after a new beginning.
        while self._pending is None:
            try:
                return self._read(reader)
            except (Unavailable, Compacted) as cause:
                reader.stream.check_open()
                broken_at = now()
                if isinstance(cause, Compacted):
                    compacted_streams += 1
                else:
                    compacted_streams = 0

                if STABLE <= broken_at - reader.opened:
                    outage = 0.0
                if self._nodes.timeout < outage:
                    raise

                time.sleep(PAUSE)
                # Changes that one node lacks are lost only if all the others lack them too.
                if compacted_streams < self._nodes.count:
                    self._reconnect(self._nodes.timeout - outage)
                else:
                    self._begin_again(cause)
                outage += now() - broken_at

        event = self._pending
        self._remember(event)
        self._pending = None
        return event

    def _read(self, reader: _Reader) -> Event:
        """The next event of the present stream."""
        # The stream is put back only after a complete event, so that an interrupted read is never continued.
        unread = reader.unread
        reader.unread = None

        while True:
            message = _message(unread)
            try:
                records = _records(message)
            except Error:
                # A node that ends the stream may say where to continue. An unreadable change must not be skipped.
                if message.get("event") == "end":
                    self._position = message.get("id", self._position)
                raise

            if not records:
                # A message without changes only moves the position.
                self._position = message.get("id", self._position)
                continue

            # The position moves last, so that an interrupted read loses no event.
            event = Event(message.get("id", self._position), records)
            self._remember(event)
            self._position = event.id
            reader.unread = unread
            return event

    def _remember(self, event: Event) -> None:
        """Notes which keys exist after an event."""
        if self._keys is None:
            return
        for record in event.records:
            if record:
                self._keys.add(record.key)
            else:
                self._keys.discard(record.key)

    def _reconnect(self, limit: float) -> None:
        """Continues after the position, or begins again if no node has the changes since then."""
        try:
            unread = retrying(limit, lambda: self._connect("&after=" + encoded(self._position)))
            self._reader.get().unread = unread
            return
        except Compacted as error:
            missed = error
        self._begin_again(missed)

    def _begin_again(self, missed: Error) -> None:
        """Reads the current values again. Raises `missed` if the watch did not begin with them."""
        if self._keys is None:
            raise missed

        try:
            current = retrying(self._nodes.timeout, lambda: self._open("&current=true"))
            deleted = self._keys - {record.key for record in current.records}
            deletes = [Record(key) for key in sorted(deleted)]
            self._pending = Event(current.id, deletes + current.records, is_current=True)
            self._position = current.id
        except BaseException:
            # The new stream must not be read without the current values that come before it.
            self._reader.get().unread = None
            raise

    def _open(self, start: str) -> Event:
        """Opens a stream, and reads it up to its first position. `start` has the options that say where it begins."""
        # If the stream breaks among the current values, those read so far are dropped: some of their keys may be
        # deleted before the next attempt.
        unread = self._connect(start)
        records: list[Record] = []
        while True:
            message = _message(unread)
            records += _records(message)
            if "id" in message:
                self._reader.get().unread = unread
                return Event(message["id"], records, is_current=message.get("event") == "current")

    def _connect(self, start: str) -> HTTPResponse:
        reader = self._reader.get()
        reader.stream.check_open()
        unread = self._nodes.stream(self._path + start, reader.stream)
        reader.opened = now()
        return unread


def _disconnect_if_idle(reader: _Reader) -> None:
    """Closes the connection unless a thread is reading it. That thread closes it when it stops."""
    if reader.mutex.acquire(blocking=False):
        try:
            reader.unread = None
            reader.stream.disconnect()
        finally:
            reader.mutex.release()


def _message(unread: HTTPResponse) -> dict[str, str]:
    """The fields of the next complete server-sent event. Raises `Unavailable` if there is none."""
    message = {}
    try:
        # Each line is a field, as in `id: 7`, and an empty line ends the event.
        while line := read_line(unread):
            name, _, value = line.decode().partition(": ")
            message[name] = value
    except NoResponse:
        raise lost("the connection to the node was lost", is_write=False) from None
    return message


def _records(message: dict[str, str]) -> list[Record]:
    """The changed keys in a server-sent event. Raises the node's error if the event ends the stream."""
    if message.get("event") == "end":
        raise reported(parse_json(message["data"]), is_write=False)
    # Only events without a name carry changes.
    if "event" in message or "data" not in message:
        return []

    # The data is either a list of changes with one revision for all, or a single record.
    data = parse_json(message["data"])
    changes = data.get("changes", [data])
    return [of_json({"revision": data.get("revision"), **change}) for change in changes]
