"""One HTTP request on a connection of its own, for the clients of a schema registry and of Kafka Connect.

Invariant: no redirect is followed, a response has a bounded size, and no text of an error has a password.
"""

import socket
import ssl
import threading
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from odradek.io.base.program import user_agent
from odradek.io.client.link import reason
from odradek.io.web.registry.errors import brief

RESPONSE_BYTES_MAX = 64 * 1024 * 1024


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
    response_s: float | None = None,
) -> Reply:
    """Send a request for the path `target` below `url`, and return the response. Raises `NoResponse`.

    The server may be silent for `timeout_s` at a time. With `response_s`, the whole response must arrive in that time.
    """
    sent = False
    try:
        parts = urlsplit(url)
        connection = HTTPConnection(parts.netloc, timeout=timeout_s)
        if parts.scheme == "https":
            connection = HTTPSConnection(parts.netloc, timeout=timeout_s, context=trust)
        with closing(connection):
            connection.connect()
            sent = True
            with _limited(connection.sock, response_s):
                connection.request(method, parts.path + target, body or None, {"User-Agent": user_agent(), **headers})
                return _reply(connection)
    except ssl.SSLCertVerificationError as error:
        why, retriable = f"its certificate is not trusted: {error.verify_message}", False
    except OSError as error:
        why, retriable = reason(error), True
    except (HTTPException, ValueError) as error:
        why, retriable = brief(repr(error)), False
    raise NoResponse(why, sent=sent, retriable=retriable)


def _reply(connection: HTTPConnection) -> Reply:
    with connection.getresponse() as response:
        reply = Reply(response.status, response.read(RESPONSE_BYTES_MAX + 1))
        if len(reply.body) > RESPONSE_BYTES_MAX:
            raise ValueError(f"the response is larger than {RESPONSE_BYTES_MAX} bytes")
        if response.length:
            raise ConnectionError("the connection closed inside the response")
        return reply


@contextmanager
def _limited(sock: socket.socket, seconds: float | None) -> Iterator[None]:
    """Shut the socket down if the block takes longer than `seconds`, and then raise TimeoutError."""
    if seconds is None:
        yield
        return
    expired = threading.Event()

    def expire() -> None:
        expired.set()
        with suppress(OSError):
            socket.socket.shutdown(sock, socket.SHUT_RDWR)  # The method of a TLS socket is not safe during a read.

    timer = threading.Timer(seconds, expire)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        if expired.is_set():
            raise TimeoutError("timed out")
