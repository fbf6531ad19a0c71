"""This module runs an ASGI application on uvicorn, in a thread of its own, behind `Guard` and with limits on
connections.

Invariant: when the `with` block of the server ends, its socket is closed.
"""

import asyncio
import socket
import threading
from contextlib import suppress

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

from odradek.io.base.errors import Failed
from odradek.io.web.guard import GateOf, Guard, Refusal, plain
from odradek.io.web.site import Site

BODY_BYTES_MAX = 1024 * 1024
CONNECTIONS_MAX = 900
"""The maximum number of open connections. It is below the usual limit of 1,024 open files."""

HEAD_WAIT_S = 30
"""A connection is closed when it has not sent the head of its next request after this time."""

STOP_WAIT_S = 2


class WebServer:
    """An HTTP server that serves requests while its block runs: `with WebServer(app, site) as server:
    server.wait()`."""

    def __init__(
        self,
        app: ASGIApp,
        site: Site,
        *,
        body_bytes_max: int = BODY_BYTES_MAX,
        refusal: Refusal = plain,
        gate_of: GateOf = lambda path: None,
    ) -> None:
        self.url = site.url
        self._sock = site.sock
        tls = site.tls
        config = uvicorn.Config(
            Guard(app, site, body_bytes_max, refusal, gate_of),
            http=BoundedConnection,
            ws="none",
            loop="asyncio",
            workers=1,
            log_config=None,
            log_level="error",
            access_log=False,
            proxy_headers=False,
            server_header=False,
            timeout_keep_alive=HEAD_WAIT_S,
            timeout_graceful_shutdown=STOP_WAIT_S,
            ssl_context_factory=None if tls is None else lambda config, default: tls,
        )
        self._server = uvicorn.Server(config)
        self._ended = threading.Event()

    def __enter__(self) -> WebServer:
        threading.Thread(target=self._run, name="web server", daemon=True).start()
        while not self._server.started:
            if self._ended.wait(0.005):
                raise Failed(f"the web server on {self.url} could not start")
        return self

    def __exit__(self, *error: object) -> None:
        self._server.should_exit = True
        self._ended.wait(2 * STOP_WAIT_S)

    def wait(self) -> None:
        """Block until a signal handler raises an exception, such as KeyboardInterrupt. Raises `Failed` if the server
        ends by itself."""
        while not self._ended.wait(0.5):
            continue
        raise Failed(f"the web server on {self.url} has ended")

    def _run(self) -> None:
        try:
            self._server.run([self._sock])
        finally:
            self._sock.close()
            self._ended.set()


class BoundedConnection(H11Protocol):
    """An HTTP/1.1 connection that enforces `CONNECTIONS_MAX` and `HEAD_WAIT_S`.

    uvicorn itself accepts any number of connections, and waits without end for the head of a request.
    """

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        if self.client is not None and "." in self.client[0]:  # Logs and --trusted-proxy need the plain IPv4 address.
            self.client = self.client[0].removeprefix("::ffff:"), self.client[1]
        self._head_timer = self.loop.call_later(HEAD_WAIT_S, self._close_if_idle)
        with suppress(OSError):  # The head and the body of a response are two writes.
            transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if len(self.connections) > CONNECTIONS_MAX:
            transport.abort()

    def on_response_complete(self) -> None:
        self._head_timer.cancel()
        self._head_timer = self.loop.call_later(HEAD_WAIT_S, self._close_if_idle)
        super().on_response_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._head_timer.cancel()
        super().connection_lost(exc)

    def shutdown(self) -> None:
        super().shutdown()
        if not self.transport.get_write_buffer_size():
            self._close_if_idle()  # An idle client does not answer the end of a TLS session.

    def _close_if_idle(self) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self.transport.abort()
