"""The client of one cluster."""

import os
import ssl
from collections.abc import Iterable
from pathlib import Path

from ._keyspaces import Causal, Eventual
from ._nodes import Nodes
from ._record import Span, seconds
from ._strong import Sessions, Strong


class Client:
    """The connections to the nodes in a list such as `a:7101,b:7101`. An address with `https://` uses TLS.

    `ca_file` has the only PEM certificates to trust, instead of the public authorities. `timeout` says for how long a
    call tries again while the cluster is unavailable.
    """

    def __init__(
        self,
        addresses: str | Iterable[str],
        *,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: Span = 30,
    ) -> None:
        listed = addresses.split(",") if isinstance(addresses, str) else list(addresses)
        tls = ssl.create_default_context(cafile=ca_file) if ca_file else True
        self._nodes = Nodes(listed, token.strip() if token else None, tls, seconds(timeout))
        self._sessions = Sessions(self._nodes)

    @classmethod
    def from_env(cls, addresses: str | Iterable[str] | None = None, *, timeout: Span = 30) -> "Client":
        """A client that uses `KV_ADDR`, `KV_TOKEN_FILE` and `KV_CA_FILE`, as the commands do."""
        token_file = os.environ.get("KV_TOKEN_FILE")
        return cls(
            addresses or os.environ.get("KV_ADDR") or "127.0.0.1:7101",
            token=Path(token_file).read_text() if token_file else None,
            ca_file=os.environ.get("KV_CA_FILE"),
            timeout=timeout,
        )

    def eventual(self) -> Eventual:
        """The keyspace that stays available, and keeps concurrent writes as siblings."""
        return Eventual(self._nodes)

    def causal(self, context: str | None = None) -> Causal:
        """The keyspace that never shows an effect without its cause. The new handle has seen only `context`."""
        return Causal(self._nodes, context or "")

    def strong(self) -> Strong:
        """The linearizable keyspace."""
        return Strong(self._nodes, self._sessions)

    def close(self) -> None:
        """Closes all connections."""
        self._nodes.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
