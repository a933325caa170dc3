"""Why a call has failed, and whether it may have changed something."""

import inspect
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")

# How often `repeat_if_unknown` makes a call at most.
ATTEMPTS_MAX = 5


class Error(Exception):
    """A failed call. `code` is the stable name of the cause, and `fields` has all that the node has reported."""

    def __init__(self, message: str, code: str = "failed", fields: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.fields = fields or {}


class Invalid(Error):
    """The request is invalid or too large."""


class NotFound(Error):
    """A lease does not exist."""


class Conflict(Error):
    """A condition is not met, or the current state does not allow the change."""


class Denied(Error):
    """A token, a permission or a trusted certificate is missing."""


class Unavailable(Error):
    """No node could serve the request in time."""


class Unknown(Error):
    """A write may have taken effect, or may still do so. Repeat it only if it does no harm twice."""


class Compacted(Error):
    """A watch would miss changes."""


class DiskFull(Error):
    """The disk of a node is full."""


# The error codes of nodes that belong to each class, separated by spaces. `_kind_of` recognizes further codes by their
# form: `invalid_*` and `*_not_found`.
_CODES: dict[type[Error], str] = {
    Invalid: "session_window too_few_nodes value_too_large body_too_large unsupported_encoding",
    Denied: """unauthenticated token_ended permission_denied insecure_connection foreign_origin unknown_host
        too_many_logins""",
    Conflict: """condition_failed too_many_siblings context_ahead session_expired already_acknowledged
        upgrade_incomplete future_revision lease_exists too_much_data""",
    Unavailable: """no_quorum no_leader dependencies_missing moving not_member other_cluster catching_up
        node_stopped node_unreachable data_unreadable busy too_many_watches bad_peer body_timeout timeout
        interrupted""",
    Compacted: "compacted",
    DiskFull: "disk_full",
}
# The same table the other way round: the class of each code.
_KINDS = {code: kind for kind, codes in _CODES.items() for code in codes.split()}


def reported(body: dict[str, Any], is_write: bool) -> Error:
    """The error for the JSON with which a node reports a failure."""
    code = body["code"]
    kind = _kind_of(code, body["outcome"], is_write)
    return kind(body["error"], code, body)


def _kind_of(code: str, outcome: str, is_write: bool) -> type[Error]:
    # A node reports the outcome "unchanged" or "unknown". The outcome counts before the code, because every class but
    # `Unknown` promises that nothing has changed. A read changes nothing in any case.
    if outcome != "unchanged":
        return Unknown if is_write else Unavailable
    if code.startswith("invalid_"):
        return Invalid
    if code.endswith("_not_found"):
        return NotFound
    return _KINDS.get(code, Error)


def lost(reason: str, is_write: bool) -> Error:
    """The failure if a request may have reached a node, but no response of that node came back."""
    if not is_write:
        return Unavailable(reason, "no_response")
    advice = "It may still arrive, so try again only if repeating it is harmless"
    return Unknown(f"{reason}; it is unknown whether the write took effect. {advice}", "no_response")


def repeat_if_unknown(call: Callable[[], T]) -> T:
    """Makes a call up to five times, while its outcome is unknown. Use it only for a write that does no harm twice."""
    if not callable(call):
        raise TypeError(
            "this needs a function, but got the result of a call, which has already been made once; "
            "write `repeat_if_unknown(lambda: ...)`"
        )
    # An async function would only return a coroutine here, so its errors would never reach the loop below.
    if inspect.iscoroutinefunction(call):
        raise TypeError("the call must not be async; write `await asyncio.to_thread(repeat_if_unknown, call)`")

    unknown_outcomes: list[Unknown] = []
    while len(unknown_outcomes) < ATTEMPTS_MAX:
        try:
            return call()
        except Unknown as error:
            unknown_outcomes.append(error)
        except Error as error:
            # A refusal says nothing about an earlier attempt, which may still have taken effect.
            if unknown_outcomes:
                raise unknown_outcomes[-1] from error
            raise
    raise unknown_outcomes[-1]
