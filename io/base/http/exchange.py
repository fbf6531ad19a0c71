"""This module sends one HTTP request, on a connection of its own. `endpoint.py` decides where to, and how often.

A request is judged by its progress, and not by its duration, so a slow line gets its work done.

Invariant: a response has a bounded size and time, and no text of an error has a password.
"""

import re
import socket
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from typing import Self
from urllib.parse import SplitResult, urlsplit

from odradek.io.base.connecting import connect
from odradek.io.base.errors import reason
from odradek.io.base.http.replies import RETRIABLE_STATUSES, Reply
from odradek.io.base.http.urls import address_of, login_of, origin_of
from odradek.io.base.program import user_agent

RESPONSE_BYTES_MAX = 64 * 1024 * 1024
PIECE_BYTES = 16 * 1024

PROGRESS_BYTES_MIN = 100
"""A request times out if its body and that of its response move fewer bytes than this within one timeout."""
TIMEOUTS_MAX = 100
"""A request that makes progress may take this many times its timeout."""

_TLS_REFUSALS = {
    "ALERT_CERTIFICATE_REQUIRED": "the server requires a client certificate",
    "ALERT_UNKNOWN_CA": "the server does not trust the issuer of the client certificate",
    "WRONG_VERSION_NUMBER": "the server does not speak TLS: check the port, or use http://",
}
"""The text for an error of OpenSSL, by the end of its code."""


class NoResponse(Exception):
    """No complete response has arrived. The text says why."""

    def __init__(self, text: str, *, sent: bool, retriable: bool) -> None:
        super().__init__(text)
        self.sent = sent
        """True if the request may have been carried out."""
        self.retriable = retriable


class Untrusted(NoResponse):
    """The certificate of the server is refused."""


def send_request(
    method: str,
    url: str,
    body: bytes,
    headers: Mapping[str, str],
    trust: ssl.SSLContext | None,
    timeout_s: float,
    *,
    bytes_max: int = RESPONSE_BYTES_MAX,
    proxy: SplitResult | None = None,
) -> Reply:
    """Send a request once, and return the response. Raises `NoResponse`, also if the request makes no progress for
    `timeout_s`, or if the response has more than `bytes_max`."""
    sent = False
    via = "" if proxy is None else f" (through the proxy {address_of(proxy)}: to bypass it, add the host to no_proxy)"
    try:
        parts = urlsplit(url)
        path = (parts.path or "/") + f"?{parts.query}" * bool(parts.query)
        headers = {"User-Agent": user_agent(), **({"Content-Length": str(len(body))} if body else {}), **headers}
        if proxy is not None and parts.scheme == "http":
            path = f"http://{address_of(parts)}{path}"
            headers |= _proxy_login(proxy)
        with closing(_connection(parts, proxy, trust, timeout_s)) as connection:
            connection.connect()
            connection.sock.settimeout(timeout_s)
            sent = True
            with _Progress(connection.sock, timeout_s) as progress:
                connection.request(method, path, progress.pieces_of(body) if body else None, headers)
                with connection.getresponse() as response:
                    received = {name.lower(): value for name, value in response.getheaders()}
                    content = progress.body_of(response, bytes_max)
                    return Reply(response.status, content, received, url, via if parts.scheme == "http" else "")
    except ssl.SSLCertVerificationError as error:
        text = f"its certificate is not trusted ({error.verify_message.rstrip('.')}){via}"
        raise Untrusted(text, sent=False, retriable=False) from None
    except OSError as error:
        why, retriable = _explained(error)
    except IncompleteRead:
        why, retriable = "the connection closed inside the response", True
    except HTTPException, ValueError:
        why, retriable = "the response is not valid HTTP" if sent else "the URL is not valid", False
    raise NoResponse(why + via, sent=sent, retriable=retriable)


def _explained(error: OSError) -> tuple[str, bool]:
    """Return the text for an error of a connection, and whether it is retriable."""
    if type(error) is ssl.SSLError:  # Its subclasses stand for a connection that has broken.
        code = getattr(error, "reason", None) or ""
        return next((text for end, text in _TLS_REFUSALS.items() if code.endswith(end)), reason(error)), False
    if tunnel := re.match(r"Tunnel connection failed: ([0-9]{3})", str(error)):  # `http.client` has no field for it.
        return f"the tunnel is refused with HTTP status {tunnel[1]}", int(tunnel[1]) in RETRIABLE_STATUSES
    return reason(error), True


def _connection(
    server: SplitResult, proxy: SplitResult | None, trust: ssl.SSLContext | None, timeout_s: float
) -> HTTPConnection:
    _, host, port = origin_of(proxy or server)
    if server.scheme != "https":
        connection = HTTPConnection(host or "", port, timeout=timeout_s)
    else:
        connection = HTTPSConnection(host or "", port, timeout=timeout_s, context=trust)
        if proxy is not None:
            connection.set_tunnel(address_of(server), headers=_proxy_login(proxy))
    # `http.client` has no public way to replace the function that opens its socket.
    vars(connection)["_create_connection"] = lambda address, *_: connect(address, timeout_s)
    return connection


def _proxy_login(proxy: SplitResult) -> dict[str, str]:
    return {"Proxy-Authorization": login} if (login := login_of(proxy)) else {}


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
