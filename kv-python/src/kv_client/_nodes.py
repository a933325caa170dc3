"""The nodes of one cluster, and the failover between them.

A request goes to the next node only after `Unavailable`. A write fails that way only if it was not sent, or if the
node has said that nothing was changed. A watch also moves on after `Compacted`, because another node may still have
the changes.

A frozen node still accepts connections, and a write to it would have an unknown outcome. So while there is another
node to try, a node must pass a health check before it gets its first request.
"""

import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from urllib.request import getproxies, proxy_bypass

import httpx

from ._errors import Compacted, Denied, Error, Invalid, T, Unavailable, lost, reported

HEALTH_WAIT = 3.0
CONNECT_WAIT = 5.0
# Nodes send something every 10 seconds.
SILENCE_MAX = 30.0


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    is_repeatable: bool = False
    wait: float | None = None

    @property
    def is_write(self) -> bool:
        return self.method != "GET" and not self.is_repeatable


class Nodes:
    def __init__(self, addresses: list[str], token: str | None, tls: ssl.SSLContext | bool, timeout: float) -> None:
        if not addresses:
            raise Invalid("a client needs the address of at least one node", "usage")
        if token is not None and not re.fullmatch(r"[!-~]+", token):
            raise Invalid("the token is invalid; create one with kv auth token", "usage")
        self.timeout = timeout
        self._urls = [_url(address.strip()) for address in addresses]
        headers = {"authorization": f"Bearer {token}"} if token else {}
        # Each watch keeps a connection, so a limit would let watches block all other calls.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=16 * len(addresses))
        self._http = httpx.Client(headers=headers, verify=tls, limits=limits)
        # The node to try first, and whether it has served the last request. Threads replace the pair as a whole.
        self._preferred = (0, False)

    def close(self) -> None:
        self._http.close()

    def call(self, request: Request) -> httpx.Response:
        """Tries until the timeout while the cluster is unavailable."""
        return retrying(self.timeout, lambda: self.call_once(request))

    def call_once(self, request: Request) -> httpx.Response:
        """Makes at most one attempt at each node."""
        return self._try_each(lambda url: self._send(url, request))

    def stream(self, path: str) -> httpx.Response:
        """Opens a stream. The next request begins with another node, because a stream ends only after a failure."""
        response = self._try_each(lambda url: self._send(url, Request("GET", path, wait=SILENCE_MAX), is_stream=True))
        self._preferred = (self._preferred[0] + 1, False)
        return response

    def _try_each(self, attempt: Callable[[str], httpx.Response]) -> httpx.Response:
        (first, is_healthy), count = self._preferred, len(self._urls)
        failures: list[Error] = []
        for index in range(first, first + count):
            url, is_attempted = self._urls[index % count], False
            try:
                if not is_healthy and len(failures) + 1 < count:
                    self._send(url, Request("GET", "/health?serializable=true", wait=HEALTH_WAIT))
                is_attempted = True
                response = attempt(url)
            except Error as error:
                is_healthy = False
                moves_on = not is_attempted or isinstance(error, Unavailable | Compacted)
                if moves_on or error.fields.get("outcome") != "unchanged":
                    self._preferred = ((index + 1) % count, False)
                if not moves_on:
                    raise
                failures.append(error)
            else:
                self._preferred = (index % count, True)
                return response
        # Missed changes matter most, and a node that is down least.
        silent = ("no_connection", "no_response")
        main = max(reversed(failures), key=lambda it: (isinstance(it, Compacted), it.code not in silent))
        raise type(main)("; ".join(dict.fromkeys(map(str, failures))), main.code, main.fields)

    def _send(self, url: str, request: Request, is_stream: bool = False) -> httpx.Response:
        # A node gets only a part of the timeout, so that there is time left for others.
        wait = request.wait or max(self.timeout / 3, HEALTH_WAIT)
        deadline, limits = time.monotonic() + wait, httpx.Timeout(wait, connect=min(wait, CONNECT_WAIT))
        try:
            built = self._http.build_request(
                request.method, url + request.path, content=request.body, headers=request.headers, timeout=limits
            )
            response = self._http.send(built, stream=True)
            if is_stream and response.headers.get("content-type", "").startswith("text/event-stream"):
                return response
            response = _read(response, deadline)
        except (httpx.InvalidURL, httpx.LocalProtocolError, UnicodeEncodeError) as error:
            raise Invalid(f"the request is invalid: {error}; check the key and the context", "usage") from error
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise _not_sent(url, error) from error
        except httpx.HTTPError as error:
            raise lost(f"{url} did not respond to the request ({error})", request.is_write) from error
        if response.status_code <= httpx.codes.MULTIPLE_CHOICES and not is_stream:
            return response
        try:
            failure = reported(response.json(), request.is_write)
        except (ValueError, LookupError, TypeError, AttributeError):
            # A gateway may have passed the request on before it gave up.
            failure = lost(f"the response ({response.status_code}) of {url} is not from a node", request.is_write)
        if failure.code == "key_not_found":
            return response
        raise failure


def retrying(limit: float, call: Callable[[], T]) -> T:
    """Repeats a call while the cluster is unavailable, but begins none after this time."""
    deadline, pause = time.monotonic() + limit, 0.02
    while True:
        try:
            return call()
        except Unavailable:
            if deadline <= time.monotonic() + pause:
                raise
        time.sleep(pause)
        pause = min(2 * pause, 0.5)


def _read(response: httpx.Response, deadline: float) -> httpx.Response:
    """httpx limits only each read, so a body that trickles in would have no deadline."""
    chunks = []
    with closing(response):
        for chunk in response.iter_raw():
            if deadline < time.monotonic():
                raise httpx.ReadTimeout("timed out")
            chunks.append(chunk)
    return httpx.Response(response.status_code, headers=response.headers, content=b"".join(chunks))


def _url(address: str) -> str:
    host = r"([\w.-]+|\[[0-9a-fA-F:.]+\])"
    if not re.fullmatch(rf"{host}:\d+|https?://{host}(:\d+)?/?", address):
        raise Invalid(f"{address!r} is not a valid address; write HOST:PORT, such as 127.0.0.1:7101", "usage")
    return address.rstrip("/") if "://" in address else f"http://{address}"


def _not_sent(url: str, error: Exception) -> Error:
    cause: BaseException | None = error
    while cause and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    # The subclasses for a connection that has ended say nothing about trust.
    if type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError):
        advice = "Give the certificate of its authority as ca_file, or use http:// if the node has no TLS"
        return Denied(f"no trusted connection to {url}: {error}; nothing was sent. {advice}", "untrusted")
    target = httpx.URL(url)
    proxies = {} if proxy_bypass(target.host) else getproxies()
    way = " through the proxy that the environment names" if {target.scheme, "all"} & proxies.keys() else ""
    return Unavailable(f"{url} is not responding{way} ({error}); nothing was sent", "no_connection")
