"""The nodes of one cluster, and the failover between them.

A request goes to the next node only after `Unavailable`. A write fails that way only if it was not sent, or if the
node has said that nothing was changed. A watch also moves on after `Compacted`, because another node may still have
the changes.

A frozen node still accepts connections, and a write to it would have an unknown outcome. So while there is another
node to try, a node must pass a health check before it gets its first request, and whenever it is silent for long.
"""

import ipaddress
import re
import ssl
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from http.client import HTTPResponse
from typing import NamedTuple, TypeVar

from ._clock import now
from ._cluster import CLUSTER_HEADER, OwnCluster
from ._connections import Connections, Stream
from ._errors import Compacted, Denied, Error, Invalid, T, Unavailable, lost, reported
from ._wire import HEALTH_WAIT, Address, NoResponse, NotANode, NotSent, Patience, Request, Response

HEALTH_CHECK = Request("GET", "/health?serializable=true", wait=HEALTH_WAIT, outlives_client=True)
# After this silence, a stream counts as broken even if its node is healthy. Nodes send something every 10 seconds.
SILENCE_MAX = 30.0
# Nodes refuse a request whose path and headers are longer, and may close its connection without saying so.
HEAD_BYTES_MAX = 40 << 10
# The codes of failures in which the node itself has said nothing.
SILENT_CODES = ("no_connection", "no_response")
# The seconds between two rounds over all nodes. The pause doubles from the first value to the second.
PAUSE_MIN = 0.02
PAUSE_MAX = 0.5

PORT_MAX = 65_535
DEFAULT_PORTS = {"http": 80, "https": 443}

# A whole response, or the beginning of a stream.
_Answer = TypeVar("_Answer", bound=Response | HTTPResponse)


class _Preferred(NamedTuple):
    """The node to try first. Threads replace the value as a whole, so it needs no mutex."""

    position: int
    """The place in the list of addresses, modulo its length."""
    is_healthy: bool
    """Whether the node has served the last request."""


class Nodes:
    """Sends each request to one node after the other, beginning with the one that has last worked."""

    def __init__(self, addresses: list[str], token: str | None, trusted_pem: str | None, timeout: float) -> None:
        if not addresses:
            raise Invalid("a client needs the address of at least one node", "usage")

        self.timeout = timeout
        self._urls = [
            _parse(address, has_token=token is not None, has_authority=trusted_pem is not None) for address in addresses
        ]
        self._cluster = OwnCluster(self._urls)
        self.connections = Connections(self._urls, token, trusted_pem)
        self._preferred = _Preferred(0, is_healthy=False)

    @property
    def count(self) -> int:
        return len(self._urls)

    def call(self, request: Request) -> Response:
        """Tries until the timeout while the cluster is unavailable."""
        return retrying(self.timeout, lambda: self.call_once(request))

    def call_once(self, request: Request) -> Response:
        """Makes at most one attempt at each node."""
        if not request.outlives_client:
            self.connections.check_open()
        return self._try_nodes(lambda url: self._send(url, request))

    def stream(self, path: str, stream: Stream) -> HTTPResponse:
        """Opens the stream of a watch. A stream ends only after a failure, so the next request begins elsewhere."""
        events = self._try_nodes(lambda url: self._open(url, Request("GET", path), stream))
        self._preferred = _Preferred(self._preferred.position + 1, is_healthy=False)
        return events

    def _try_nodes(self, attempt: Callable[[Address], T]) -> T:
        """Makes a round over the nodes, and a second one if it shows that another cluster has replaced the own."""
        before = self._cluster.id
        try:
            return self._try_each(attempt)
        except Unavailable:
            self._cluster.follow_replacement()
            if before in (None, self._cluster.id):
                raise
        return self._try_each(attempt)

    def _try_each(self, attempt: Callable[[Address], T]) -> T:
        """Returns the first success. Raises at once after a failure that forbids trying another node."""
        preferred = self._preferred
        failures: list[Error] = []

        for offset in range(self.count):
            position = (preferred.position + offset) % self.count
            url = self._urls[position]
            is_known_healthy = offset == 0 and preferred.is_healthy
            is_last = offset == self.count - 1

            is_attempted = False
            try:
                if not is_known_healthy and not is_last:
                    self._send(url, HEALTH_CHECK)
                is_attempted = True
                response = attempt(url)
            except Error as error:
                # After a failed health check, the request itself was not sent, so it can safely go to the next node.
                tries_next_node = not is_attempted or isinstance(error, Unavailable | Compacted)
                # The next request begins at the next node, unless this one has merely refused the request. A node that
                # answers "unchanged" works, so it stays preferred.
                if tries_next_node or error.fields.get("outcome") != "unchanged":
                    self._preferred = _Preferred((position + 1) % self.count, is_healthy=False)
                if not tries_next_node:
                    raise
                failures.append(error)
            else:
                self._preferred = _Preferred(position, is_healthy=True)
                return response

        raise _combined(failures)

    def _send(self, url: Address, request: Request) -> Response:
        """Sends a request to one node. The status 300, which lists siblings, and an absent key count as a success."""
        # A node gets only a part of the timeout, so that there is time left for others.
        wait = request.wait or max(self.timeout / 3, HEALTH_WAIT)
        patience = Patience(total=wait, is_answering=self._health_check(url))
        response = self._in_cluster(url, request, lambda marked: self.connections.exchange(url, marked, patience))
        if response.status <= HTTPStatus.MULTIPLE_CHOICES:
            return response

        failure = _failure_in(response, url, request)
        if failure.code == "key_not_found":
            return response
        raise failure

    def _open(self, url: Address, request: Request, stream: Stream) -> HTTPResponse:
        """Opens a stream at one node. A complete response instead of a stream is a refusal."""
        patience = Patience(silence=SILENCE_MAX, is_answering=self._health_check(url))
        response = self._in_cluster(url, request, lambda marked: self.connections.open(stream, url, marked, patience))
        if isinstance(response, Response):
            raise _failure_in(response, url, request)
        return response

    def _in_cluster(self, url: Address, request: Request, send: Callable[[Request], _Answer]) -> _Answer:
        """Sends a request that only the client's own cluster may carry out. Raises if another one answers."""
        if own := self._cluster.id:
            request = replace(request, headers={**request.headers, CLUSTER_HEADER: own})
        try:
            response = _attempt(url, request, lambda: send(request))
        except Error:
            self._cluster.note(url, None)
            raise

        named = response.headers.get(CLUSTER_HEADER)
        if self._cluster.note(url, named):
            return response

        problem = f"{url} belongs to cluster {named}, but this client uses cluster {self._cluster.id}"
        # The node had no reason to refuse a request that left before the client knew its cluster.
        if request.is_write and response.status != HTTPStatus.MISDIRECTED_REQUEST:
            raise lost(problem, is_write=True)
        raise Unavailable(f"{problem}; nothing was changed. Use the addresses of one cluster only", "other_cluster")

    def _health_check(self, url: Address) -> Callable[[], bool] | None:
        """The check for a silent node. A node that seems frozen is left early only if there are others to try."""
        return partial(self._is_answering, url) if self.count > 1 else None

    def _is_answering(self, url: Address) -> bool:
        """Whether a node responds at all. Even one that reports a problem will answer the request that is waiting."""
        try:
            self._send(url, HEALTH_CHECK)
        except Error as error:
            return error.code not in SILENT_CODES
        return True


def retrying(limit: float, call: Callable[[], T]) -> T:
    """Repeats a call while the cluster is unavailable, but begins none after this time."""
    deadline = now() + limit
    pause = PAUSE_MIN
    while True:
        try:
            return call()
        except Unavailable:
            if deadline <= now() + pause:
                raise
        time.sleep(pause)
        pause = min(2 * pause, PAUSE_MAX)


def _combined(failures: list[Error]) -> Error:
    """One error with the messages of all nodes. The most important failure gives the class; in a tie, the latest."""
    main = max(reversed(failures), key=_importance)
    distinct_messages = dict.fromkeys(str(failure) for failure in failures)
    kind = type(main)
    return kind("; ".join(distinct_messages), main.code, main.fields)


def _importance(failure: Error) -> tuple[bool, bool]:
    """A sort key: `Compacted` ranks highest, then any failure that a node has reported, and a silent node lowest."""
    return isinstance(failure, Compacted), failure.code not in SILENT_CODES


def _attempt(url: Address, request: Request, send: Callable[[], T]) -> T:
    """Calls `send`, and turns a failure of the network into the error that says what became of the request."""
    head_bytes = len(request.path) + sum(len(value) for value in request.headers.values())
    if head_bytes > HEAD_BYTES_MAX:
        raise Invalid("the key, the prefix or the context is far too long; nothing was sent", "usage")

    try:
        return send()
    except NotSent as error:
        raise _not_sent(url, error) from None
    except NoResponse as error:
        raise lost(f"{url} did not respond to the request ({error})", request.is_write) from None
    except NotANode as error:
        advice = "check the address, and that no gateway changes the headers"
        raise lost(f"the response ({error}) of {url} is not from a node; {advice}", request.is_write) from None
    except Unavailable as error:
        # A signal handler has run during `send`, has made a call of its own, and has raised that call's error. The
        # error says nothing about this request, which may have been sent.
        raise lost(f"a signal handler has interrupted the request ({error})", request.is_write) from error


def _failure_in(response: Response, url: Address, request: Request) -> Error:
    """The error for a response whose status is not a success."""
    try:
        return reported(response.json(), request.is_write)
    except (Error, LookupError, TypeError, AttributeError):
        # A gateway may have passed the request on before it gave up.
        return lost(f"the response ({response.status}) of {url} is not from a node", request.is_write)


def _parse(address: str, *, has_token: bool, has_authority: bool) -> Address:
    """Parses `HOST:PORT` or a URL, and decides whether it uses TLS. With a scheme, the port may be left out."""
    if not isinstance(address, str):
        raise TypeError(f"an address must be a str such as '127.0.0.1:7101', not {type(address).__name__}")

    name = r"(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?"
    ipv6 = r"\[(?:[0-9a-fA-F]{0,4}:){2,7}(?:[0-9a-fA-F]{0,4}|\d{1,3}(?:\.\d{1,3}){3})\]"
    pattern = rf"(?:(?P<scheme>https?)://)?(?P<host>{name}|{ipv6})(?::(?P<port>\d{{1,5}}))?/?"
    parts = re.fullmatch(pattern, address.strip(), re.ASCII)

    port = int(parts["port"] or DEFAULT_PORTS.get(parts["scheme"], 0)) if parts else 0
    if not parts or not 0 < port <= PORT_MAX:
        raise Invalid(f"{address!r} is not a valid address; write HOST:PORT, such as 127.0.0.1:7101", "usage")

    host = parts["host"].strip("[]")
    if parts["scheme"] or _is_this_machine(host):
        return Address(host, port, is_tls=parts["scheme"] == "https")

    if has_token and not has_authority:
        bare = f"{parts['host']}:{port}"
        advice = f"Write https://{bare}, or http://{bare} if you trust the network"
        raise Invalid(f"the token would travel in plain text to {bare}; nothing was sent. {advice}", "usage")
    return Address(host, port, is_tls=has_authority)


def _is_this_machine(host: str) -> bool:
    """Names are not resolved, because the answer could change before the client connects."""
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return host.lower() == "localhost"
    return ip.is_loopback or ip.is_unspecified


def _not_sent(url: Address, error: NotSent) -> Error:
    """The error for a connection that could not be opened."""
    # The type must match exactly: other subclasses of `SSLError` only say that the connection has ended.
    if type(error.__cause__) in (ssl.SSLError, ssl.SSLCertVerificationError):
        advice = "Give the certificate of its authority as ca_file, or write http:// if the node has no TLS"
        return Denied(f"no trusted connection to {url}: {error}; nothing was sent. {advice}", "untrusted")

    message = f"{url} is not responding ({error}); nothing was sent"
    if url.port in DEFAULT_PORTS.values():
        message += ". Nodes usually have the port 7101, which a URL must name"
    return Unavailable(message, "no_connection")
