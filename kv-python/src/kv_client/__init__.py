"""The client of kv, a distributed key-value store. Its calls block, and many threads can share one `Client`.

Keys and values may be text or bytes, and come back as bytes. Times are seconds, or a `timedelta`.

A call tries one node after the other until its timeout, but repeats only what cannot take effect twice. Every `Error`
means that nothing has changed, except `Unknown`.
"""

from ._client import Client
from ._errors import (
    Compacted,
    Conflict,
    Denied,
    DiskFull,
    Error,
    Invalid,
    NotFound,
    Unavailable,
    Unknown,
    repeat_if_unknown,
)
from ._keyspaces import Causal, Eventual
from ._record import Record
from ._strong import Lease, Lock, Strong
from ._transaction import Compare, Outcome, Step, StepResult
from ._watch import Event, Watch

__all__ = [
    "Causal",
    "Client",
    "Compacted",
    "Compare",
    "Conflict",
    "Denied",
    "DiskFull",
    "Error",
    "Event",
    "Eventual",
    "Invalid",
    "Lease",
    "Lock",
    "NotFound",
    "Outcome",
    "Record",
    "Step",
    "StepResult",
    "Strong",
    "Unavailable",
    "Unknown",
    "Watch",
    "repeat_if_unknown",
]
