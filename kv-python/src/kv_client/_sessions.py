"""Writes to `strong` that take effect at most once, however often they are sent."""

from dataclasses import replace

from ._errors import Error, Unavailable, Unknown
from ._nodes import Nodes, retrying
from ._process import PerProcess
from ._wire import Request, Response


class Sessions:
    """The sessions of one client. A session has one write at a time, and stays in the process that has opened it."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        # Each session that is not in use, with the number of its last write. `pop` and `append` are atomic.
        self._idle = PerProcess[list[tuple[str, int]]](list)

    def write(self, request: Request) -> Response:
        """Sends a write until its outcome is known. A write that is interrupted never returns its session."""
        idle = self._idle.get()
        while True:
            try:
                session, last = idle.pop()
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
                    idle.append((session, last + 1))
                raise
            idle.append((session, last + 1))
            return response

    def _until_known(self, request: Request) -> Response:
        doubts: list[Unknown] = []

        def attempt() -> Response:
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
