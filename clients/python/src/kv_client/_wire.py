"""One request and its response on a socket, within their time limits.

`connect` opens a socket, `send` writes a request, and `read_to_end` or `read_line` reads the response. `http.client`
handles the format, through a `_TimedSocket` that enforces the limits in a `Patience`. The exceptions tell the caller
whether the request may have arrived, and so whether it can safely go to another node.

The connections to a frozen node stay open, so a client only sees silence. After `SILENCE` seconds, it checks the node's
health over another connection. If the node answers, the client waits on. Otherwise the request or stream fails.
"""

import io
import json
import math
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any

from ._clock import now
from ._errors import Error

# The seconds that a node gets to accept a connection.
CONNECT_WAIT = 5.0
# The seconds of silence after which a node's health is checked.
SILENCE = 5.0
# The seconds that a node gets to answer a health check.
HEALTH_WAIT = 3.0
# The longest time limit, one day. Sockets and mutexes refuse far longer ones.
WAIT_MAX = 86_400.0
# How much is sent or read in one step.
CHUNK_BYTES = 64 << 10
# Nodes send this header with each response.
NODE_HEADER = "kv-api"


class NotSent(Exception):
    """No connection was made. The cause is the error of the network or of TLS."""


class NoResponse(Exception):
    """The request may have arrived, but no complete response has."""


class NotANode(Exception):
    """Something other than a node has reported success. The argument is the status."""


@dataclass(frozen=True)
class Address:
    host: str
    port: int
    is_tls: bool

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.is_tls else 'http'}://{host}:{self.port}"


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    is_repeatable: bool = False
    """Whether the request does no harm twice, although its method is not GET."""
    wait: float | None = None
    """The seconds that each node gets to answer. By default, a part of the client's timeout."""
    outlives_client: bool = False
    """Whether a closed client still sends it, as it must to keep and release its locks."""

    @property
    def is_write(self) -> bool:
        return self.method != "GET" and not self.is_repeatable


@dataclass(frozen=True)
class Response:
    status: int
    headers: Mapping[str, str]
    """The names are in lower case."""
    body: bytes

    def json(self) -> Any:
        return parse_json(self.body)


@dataclass(frozen=True)
class Patience:
    """How many seconds to wait: for the whole exchange, and for each next byte."""

    total: float = math.inf
    silence: float = WAIT_MAX
    is_answering: Callable[[], bool] | None = None
    """The health check for a silent node. Without one, the node gets all the time."""


def connect(address: Address, tls: ssl.SSLContext | None, patience: Patience) -> socket.socket:
    """Opens a connection, with TLS if the address asks for it. Raises `NotSent` if that fails."""
    wait = min(patience.total, CONNECT_WAIT)
    with _failing_as(NotSent, wait):
        sock = socket.create_connection((address.host, address.port), wait)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            if tls and address.is_tls:
                return tls.wrap_socket(sock, server_hostname=address.host)
            return sock
        except BaseException:
            sock.close()
            raise


def send(sock: socket.socket, address: Address, request: Request, patience: Patience) -> HTTPResponse:
    """Sends a request. Returns once the head of the response has arrived, or raises `NoResponse` or `NotANode`.

    Only the caller closes the socket.
    """
    http = HTTPConnection(address.host, address.port)
    # Given a socket, `http.client` opens no connection of its own.
    http.sock = _TimedSocket(sock, patience)
    with _reading():
        http.request(request.method, request.path, request.body, request.headers)
        response = http.getresponse()

    # A wrong address may lead to some other web server, whose success must not pass for that of a node. The status 300
    # is a success too: it lists the siblings of a key, the values that concurrent writes have left.
    if response.status <= HTTPStatus.MULTIPLE_CHOICES and response.getheader(NODE_HEADER) is None:
        raise NotANode(response.status)
    return response


def read_to_end(response: HTTPResponse) -> Response:
    with _reading(), response:
        headers = {name.lower(): value for name, value in response.getheaders()}
        return Response(response.status, headers, response.read())


def read_line(response: HTTPResponse) -> bytes:
    """The next line of a stream, without its end. Raises `NoResponse` if there is none."""
    with _reading():
        line = response.readline()
    if not line.endswith(b"\n"):
        raise NoResponse("the stream has ended")
    return line[:-1]


def parse_json(text: str | bytes) -> Any:
    """The data in a response or an event. Raises `Error` if it is not JSON."""
    try:
        return json.loads(text)
    except (json.JSONDecodeError, UnicodeDecodeError) as error:
        raise Error(f"the response cannot be read: {error}; check that the address is that of a node") from None


class _TimedSocket:
    """A socket as `http.client` uses one, with time limits that a response cannot stretch by trickling in."""

    def __init__(self, sock: socket.socket, patience: Patience) -> None:
        self._sock = sock
        self._patience = patience
        self._deadline = now() + patience.total

    def sendall(self, data: bytes) -> None:
        # Unlike receiving, sending cannot continue after a timeout, so it cannot pause for a health check. Instead,
        # each chunk gets as long as the silence and the check would take together.
        longest = SILENCE + HEALTH_WAIT if self._patience.is_answering else self._patience.silence
        for start in range(0, len(data), CHUNK_BYTES):
            wait = self._set_timeout(longest)
            with _failing_as(NoResponse, wait):
                try:
                    self._sock.sendall(data[start : start + CHUNK_BYTES])
                except (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
                    # A node that refuses a large body stops reading it, but still sends its reason.
                    return

    def receive(self, buffer: Any) -> int:
        """Reads into a buffer, and checks the health of the node whenever it has been silent for `SILENCE`."""
        is_answering = self._patience.is_answering
        until_check = SILENCE if is_answering else math.inf
        silence_ends = now() + self._patience.silence

        while True:
            wait = self._set_timeout(min(silence_ends - now(), until_check))
            try:
                with _failing_as(NoResponse, wait):
                    return self._sock.recv_into(buffer)
            except NoResponse as error:
                # Only a timeout after the full `SILENCE` calls for a health check. If `wait` was shorter, a limit of
                # the `Patience` has run out, which no health check can extend.
                is_check_due = wait >= SILENCE and isinstance(error.__cause__, TimeoutError)
                if not is_answering or not is_check_due:
                    raise

            if not is_answering():
                raise NoResponse("it does not answer a health check either")

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Reader(self), CHUNK_BYTES)

    def close(self) -> None:
        """Does nothing, because `http.client` calls this before it reads the last response of a connection."""

    def _set_timeout(self, longest: float) -> float:
        """Sets and returns the time limit of the next step."""
        wait = min(longest, self._deadline - now())
        if wait <= 0:
            raise NoResponse("timed out")
        self._sock.settimeout(wait)
        return wait


class _Reader(io.RawIOBase):
    """The receiving side of a `_TimedSocket` as a file, from which `http.client` reads a response."""

    def __init__(self, sock: _TimedSocket) -> None:
        self._sock = sock

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._sock.receive(buffer)


@contextmanager
def _reading() -> Iterator[None]:
    """Turns a malformed or incomplete response into `NoResponse`."""
    try:
        yield
    except HTTPException as error:
        raise NoResponse(str(error)[:100]) from error


@contextmanager
def _failing_as(failure: type[Exception], wait: float) -> Iterator[None]:
    """Turns the errors of a socket whose time limit is `wait` into `failure`."""
    began = now()
    try:
        yield
    except OSError as error:
        # A signal handler may raise an `OSError` too, such as the `TimeoutError` of an alarm, and the caller must see
        # that unchanged. The socket's own errors have an `errno`, except for its timeout, which comes only after
        # `wait`. So an early error without an `errno` is not the socket's.
        is_early = now() - began < 0.9 * wait
        if error.errno is None and is_early:
            raise
        raise failure(str(error)) from error
