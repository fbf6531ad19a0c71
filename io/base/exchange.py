"""The HTTP client for identity providers, schema registries and Kafka Connect. Each request has its own connection.

A request is judged by its progress, and not by its duration, so a slow line gets its work done. `outages.py` has the
rule for retries.

Invariant: no redirect is followed, a response has a bounded size and time, and no text of an error has a password.
"""

import socket
import ssl
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from typing import NamedTuple, Self
from urllib.parse import SplitResult, unquote, urlsplit

from odradek.io.base.errors import reason
from odradek.io.base.outages import Outage
from odradek.io.base.program import user_agent

RESPONSE_BYTES_MAX = 64 * 1024 * 1024
PIECE_BYTES = 16 * 1024

PROGRESS_BYTES_MIN = 100
"""A request times out if its body and that of its response move fewer bytes than this within one timeout."""
TIMEOUTS_MAX = 100
"""A request that makes progress may take this many times its timeout."""

RETRIABLE_STATUSES = frozenset({408, 429, *range(500, 600)} - {501, 505})
"""The statuses of a server or a proxy that is busy or restarting; some proxies have their own, such as 522. Any other
error status is a refusal."""


class Reply(NamedTuple):
    """An HTTP response."""

    status: int
    body: bytes


class NoResponse(Exception):
    """No complete response has arrived. The text says why."""

    def __init__(self, text: str, *, sent: bool, retriable: bool) -> None:
        super().__init__(text)
        self.sent = sent
        """True if the request may have been carried out."""
        self.retriable = retriable


class Untrusted(NoResponse):
    """The certificate of the server is refused."""


def without_login(parts: SplitResult) -> str:
    """The URL without its `user:password@`, and without a slash at its end."""
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"


def login_headers(parts: SplitResult) -> dict[str, str]:
    """The header for basic authentication, if the URL has `user:password@`."""
    if not parts.username:
        return {}
    pair = unquote(f"{parts.username}:{parts.password or ''}").encode(errors="surrogateescape")
    return {"Authorization": f"Basic {b64encode(pair).decode()}"}


def send_request(
    url: str,
    method: str,
    target: str,
    body: bytes,
    headers: Mapping[str, str],
    trust: ssl.SSLContext | None,
    timeout_s: float,
    *,
    bytes_max: int = RESPONSE_BYTES_MAX,
    proxy: SplitResult | None = None,
) -> Reply:
    """Send a request for `target` below `url` once, and return the response. Raises `NoResponse`, also if the request
    makes no progress for `timeout_s`, or if the response has more than `bytes_max`."""
    sent = False
    try:
        parts = urlsplit(url)
        path = parts.path + target
        headers = {"User-Agent": user_agent(), **({"Content-Length": str(len(body))} if body else {}), **headers}
        if proxy is not None and parts.scheme == "http":
            path = f"http://{parts.netloc}{path}"
            headers |= _proxy_login(proxy)
        with closing(_connection(parts, proxy, trust, timeout_s)) as connection:
            connection.connect()
            sent = True
            with _Progress(connection.sock, timeout_s) as progress:
                connection.request(method, path, progress.pieces_of(body) if body else None, headers)
                with connection.getresponse() as response:
                    return Reply(response.status, progress.body_of(response, bytes_max))
    except ssl.SSLCertVerificationError as error:
        raise Untrusted(
            f"its certificate is not trusted: {error.verify_message}", sent=False, retriable=False
        ) from None
    except OSError as error:
        is_tls_refusal = type(error) is ssl.SSLError  # Its subclasses stand for a connection that has broken.
        why, retriable = reason(error), not is_tls_refusal
    except IncompleteRead:
        why, retriable = "the connection closed inside the response", True
    except (HTTPException, ValueError):
        why, retriable = "the response is not valid HTTP" if sent else "the URL is not valid", False
    raise NoResponse(why, sent=sent, retriable=retriable)


def send_with_retries(outage: Outage, send: Callable[[], Reply], *, is_repeatable: bool = True) -> Reply:
    """Call `send` until the server responds with a result or a refusal, or until `outage` allows no further attempt.
    Returns the last response, or raises the last `NoResponse`.

    Unless the request `is_repeatable`, it is sent again only if it cannot have reached the server.
    """
    attempts = outage.attempts()
    while True:
        try:
            reply = send()
        except NoResponse as error:
            if not error.retriable or (error.sent and not is_repeatable) or not attempts.pause():
                raise
            continue
        outage.has_responded = True
        if reply.status not in RETRIABLE_STATUSES:
            outage.end()
            return reply
        if not is_repeatable or not attempts.pause():
            return reply


def _connection(
    server: SplitResult, proxy: SplitResult | None, trust: ssl.SSLContext | None, timeout_s: float
) -> HTTPConnection:
    peer = (proxy or server).netloc.rpartition("@")[2]
    if server.scheme != "https":
        return HTTPConnection(peer, timeout=timeout_s)
    connection = HTTPSConnection(peer, timeout=timeout_s, context=trust)
    if proxy is not None:
        connection.set_tunnel(server.netloc, headers=_proxy_login(proxy))
    return connection


def _proxy_login(proxy: SplitResult) -> dict[str, str]:
    return {f"Proxy-{name}": value for name, value in login_headers(proxy).items()}


class _Progress:
    """The progress of one request. If there is too little inside the `with` block, a thread shuts the socket down, and
    the block raises TimeoutError. The socket's own timeout would not notice a server that sends single bytes."""

    def __init__(self, sock: socket.socket, timeout_s: float) -> None:
        self._socket = sock
        self._timeout_s = timeout_s
        self._moved_bytes = 0
        self._finished = threading.Event()
        self._has_expired = False

    def __enter__(self) -> Self:
        threading.Thread(target=self._watch, name="http-timeout", daemon=True).start()
        return self

    def __exit__(self, *details: object) -> None:
        self._finished.set()
        if self._has_expired:
            raise TimeoutError("timed out")

    def pieces_of(self, body: bytes) -> Iterator[bytes]:
        """Yield the body of a request in pieces, and count those that were sent."""
        for position in range(0, len(body), PIECE_BYTES):
            piece = body[position : position + PIECE_BYTES]
            yield piece
            self._moved_bytes += len(piece)

    def body_of(self, response: HTTPResponse, bytes_max: int) -> bytes:
        """Read the body of a response, and count its bytes as they arrive."""
        body = bytearray()
        while piece := response.read1(PIECE_BYTES):
            body += piece
            self._moved_bytes += len(piece)
            if len(body) > bytes_max:
                raise NoResponse(f"the response has more than {bytes_max} bytes", sent=True, retriable=False)
        if response.length:
            raise IncompleteRead(b"")
        return bytes(body)

    def _watch(self) -> None:
        expected_bytes = PROGRESS_BYTES_MIN
        for _ in range(TIMEOUTS_MAX):
            if self._finished.wait(self._timeout_s):
                return
            if self._moved_bytes < expected_bytes:
                break
            expected_bytes = self._moved_bytes + PROGRESS_BYTES_MIN
        self._has_expired = True
        with suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # A TLS socket's method is not safe during a read.
