"""A key with its values, and the forms in which keys, values and times are sent."""

from base64 import b64decode
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any
from urllib.parse import quote, unquote_to_bytes

import httpx

Data = str | bytes
Span = float | timedelta


@dataclass(frozen=True)
class Record:
    """A key with its values, in one form for gets, scans, watches and transactions."""

    key: bytes
    values: list[bytes] = field(default_factory=list)
    """Empty if the key is absent or deleted. Several, newest first, if writes to `eventual` have left siblings."""
    lifetimes: list[float | None] = field(default_factory=list)
    """For each value, how many more seconds it lives. None if it has no end, or that of its lease."""
    concurrent_delete: bool = False
    """In `eventual`: whether the owners still know that a client deleted the key without seeing these values."""
    revision: int | None = None
    """In `strong`: the revision of the last write."""
    created: int | None = None
    """In `strong`: the revision that created the key."""
    version: int | None = None
    """In `strong`: how often the key was written since then."""
    lease: str | None = None
    """In `strong`: the id of the lease with which the key ends."""
    context: str | None = None
    """After a get in `eventual` or `causal`: what the client has seen."""

    @property
    def value(self) -> bytes | None:
        """The newest value, if there is any."""
        return self.values[0] if self.values else None


def of_json(json: dict[str, Any]) -> Record:
    found = [it for it in [json, *json.get("siblings", [])] if it.get("value_base64") is not None]
    return Record(
        unquote_to_bytes(json.get("key", "")),
        [b64decode(it["value_base64"]) for it in found],
        [None if it.get("ttl_ms") is None else it["ttl_ms"] / 1000 for it in found],
        json.get("concurrent_delete", False),
        *(json.get(name) for name in ["revision", "created", "version", "lease"]),
    )


def of_response(key: Data, response: httpx.Response) -> Record:
    headers = response.headers

    def number(name: str) -> int | None:
        text = headers.get(name, "").strip('"')
        return int(text) if text.isdigit() else None

    if response.status_code == httpx.codes.OK:
        ttl_ms = number("kv-ttl")
        record = Record(
            b"",
            [response.content],
            [None if ttl_ms is None else ttl_ms / 1000],
            "kv-concurrent-delete" in headers,
            number("etag"),
            number("kv-created"),
            number("kv-version"),
            headers.get("kv-lease"),
        )
    else:
        record = of_json(response.json() if response.status_code == httpx.codes.MULTIPLE_CHOICES else {})
    return replace(record, key=as_bytes(key), context=headers.get("kv-context"))


def lifetime_of(record: Record) -> float | None:
    """How much longer the last of the values lives. None if there are none, or if one has no end of its own."""
    ends = [it for it in record.lifetimes if it is not None]
    return max(max(ends), 0.001) if ends and len(ends) == len(record.lifetimes) else None


def as_bytes(data: Data) -> bytes:
    if not isinstance(data, str | bytes):
        raise TypeError(f"a key or a value must be str or bytes, not {type(data).__name__}")
    return data.encode() if isinstance(data, str) else data


def encoded(data: Data) -> str:
    """One segment of a path, or the value of an option. httpx would resolve the keys `.` and `..` as paths."""
    return quote(data, safe="").replace(".", "%2E")


def seconds(span: Span) -> float:
    return span.total_seconds() if isinstance(span, timedelta) else span


def millis(span: Span) -> int:
    if not 0 < seconds(span) < float("inf"):
        raise ValueError(f"a lifetime must be positive and finite, not {span}")
    return max(1, round(seconds(span) * 1000))


def key_path(keyspace: str, key: Data, lifetime: Span | None = None) -> str:
    return f"/v1/{keyspace}/keys/{encoded(key)}" + ("" if lifetime is None else f"?ttl_ms={millis(lifetime)}")
