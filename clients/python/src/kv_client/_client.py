"""`Client`, the entry point of the package. It owns what the handles of the three keyspaces share."""

import os
from collections.abc import Iterable
from copy import deepcopy
from pathlib import Path

from ._arguments import Span, as_word, seconds
from ._errors import Invalid
from ._keyspaces import Causal, Eventual
from ._lock import HeldLocks
from ._nodes import Nodes
from ._sessions import Sessions
from ._strong import Strong


class Client:
    """The connections to the nodes in a list such as `a:7101,b:7101`. An address with `https://` uses TLS.

    `ca_file` has the only PEM certificates to trust, instead of the public authorities. With it, the addresses of other
    machines use TLS unless they say `http://`. Without it, a `token` goes to another machine only if the address has
    `https://` or `http://`. `timeout` says for how long a call tries again while the cluster is unavailable.

    The client stays with the first cluster that answers, and passes over the nodes of other clusters.

    Threads can share a client. A forked child and each copy, also a pickled one, open their own connections. A pickled
    client contains its token. Proxy variables such as `http_proxy` are ignored.
    """

    def __init__(
        self,
        addresses: str | Iterable[str],
        *,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: Span = 30,
    ) -> None:
        if isinstance(addresses, bytes) or not isinstance(addresses, Iterable):
            raise TypeError(f"addresses must be a str such as '127.0.0.1:7101', not {type(addresses).__name__}")

        listed = addresses.split(",") if isinstance(addresses, str) else list(addresses)
        token = as_word(token, "the token") if token else None
        trusted_pem = _read(ca_file, "ca_file") if ca_file else None

        self._nodes = Nodes(listed, token, trusted_pem, seconds(timeout, "timeout"))
        self._sessions = Sessions(self._nodes)
        self._locks = HeldLocks()

    @classmethod
    def from_env(cls, addresses: str | Iterable[str] | None = None, *, timeout: Span = 30) -> "Client":
        """A client that uses `KV_ADDR`, `KV_TOKEN_FILE` and `KV_CA_FILE`, as the commands do."""
        if addresses is None:
            addresses = os.environ.get("KV_ADDR") or "127.0.0.1:7101"
        token_file = os.environ.get("KV_TOKEN_FILE")
        token = _read(token_file, "KV_TOKEN_FILE").strip() if token_file else None

        # A cluster that requires no token would give the client all rights, instead of those of the token.
        if token == "":
            advice = "Save a token with kv auth login NAME FILE"
            raise Invalid(f"{token_file} is empty; nothing was sent. {advice}", "usage")
        return cls(addresses, token=token, ca_file=os.environ.get("KV_CA_FILE"), timeout=timeout)

    def eventual(self) -> Eventual:
        """The keyspace that stays available, and keeps concurrent writes as siblings."""
        return Eventual(self._nodes)

    def causal(self, context: str | bytes | None = None) -> Causal:
        """The keyspace that never shows an effect without its cause. The new handle has seen only `context`."""
        return Causal(self._nodes, as_word(context, "the context") if context else "")

    def strong(self) -> Strong:
        """The linearizable keyspace."""
        return Strong(self._nodes, self._sessions, self._locks)

    def close(self) -> None:
        """Closes the connections of this process. Any thread or signal handler may do so, at any time.

        A request that is under way still gets its response. Watches and later calls raise `Invalid` with the code
        `closed`. A lock stays held until its `with` statement ends.
        """
        self._nodes.connections.close()

    def __copy__(self) -> "Client":
        return deepcopy(self)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _read(file: str | os.PathLike[str], what: str) -> str:
    """Reads a file with a token or with certificates. `what` names the setting in errors."""
    try:
        # A file of certificates may have comments in any language, which `ssl` would refuse.
        return Path(file).read_text("ascii", errors="ignore")
    except OSError as error:
        raise Invalid(f"{what} cannot be read: {error}", "usage") from None
