"""The parts of a transaction in `strong`: conditions, steps, and what they have done."""

from base64 import b64encode
from dataclasses import dataclass
from typing import Any

from ._record import Data, Record, as_bytes, encoded


@dataclass(frozen=True)
class Compare:
    """A test of a key, as it is before the transaction."""

    json: dict[str, Any]

    def __bool__(self) -> bool:
        # Otherwise `if lock.is_held():` would always pass.
        raise TypeError("only a node can test a condition; give it to `transact`")

    @classmethod
    def absent(cls, key: Data) -> "Compare":
        """The key has no value."""
        return cls({"key": encoded(key), "version": 0})

    @classmethod
    def value(cls, key: Data, value: Data) -> "Compare":
        """The key has this value."""
        return cls(_pair(key, value))

    @classmethod
    def revision(cls, key: Data, revision: int) -> "Compare":
        """The key was last written at this revision."""
        return cls({"key": encoded(key), "revision": revision})

    @classmethod
    def created(cls, key: Data, revision: int) -> "Compare":
        """The key was created at this revision, and has existed since."""
        return cls({"key": encoded(key), "created": revision})


@dataclass(frozen=True)
class Step:
    """A read or write in a transaction. It sees the steps before it."""

    json: dict[str, Any]

    @classmethod
    def get(cls, key: Data) -> "Step":
        """Reads a key."""
        return cls({"get": {"key": encoded(key)}})

    @classmethod
    def get_prefix(cls, prefix: Data) -> "Step":
        """Reads all keys with a prefix."""
        return cls({"get": {"prefix": encoded(prefix)}})

    @classmethod
    def put(cls, key: Data, value: Data, *, lease: str | None = None) -> "Step":
        """Stores a value. With the id of a lease, it ends with that lease."""
        return cls({"put": _pair(key, value) | ({} if lease is None else {"lease": lease})})

    @classmethod
    def delete(cls, key: Data) -> "Step":
        """Deletes a key."""
        return cls({"delete": {"key": encoded(key)}})

    @classmethod
    def delete_prefix(cls, prefix: Data) -> "Step":
        """Deletes all keys with a prefix."""
        return cls({"delete": {"prefix": encoded(prefix)}})


@dataclass(frozen=True)
class StepResult:
    """How many keys one step has found, replaced or deleted, and the records of a get."""

    count: int
    records: list[Record]


@dataclass(frozen=True)
class Outcome:
    """Whether all conditions held, the revision of the shard afterwards, and a result for each step carried out."""

    succeeded: bool
    revision: int
    results: list[StepResult]

    def __bool__(self) -> bool:
        return self.succeeded


def _pair(key: Data, value: Data) -> dict[str, str]:
    return {"key": encoded(key), "value_base64": b64encode(as_bytes(value)).decode()}
