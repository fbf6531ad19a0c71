"""The base of the mock servers and proxies that run in threads of the test process."""

import socket
import ssl
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Event, Thread
from typing import Self

SHUTDOWN_POLL_S = 0.01
"""How often the server checks whether it has to stop. The end of a `with` block waits for up to this long."""


class LoopbackServer(ThreadingTCPServer):
    """A server on a free port, which accepts connections during a `with` block and handles each in its own thread.

    The end of the block does not wait for those threads, so one may still run during a later test. If it printed an
    error then, it would fail a test that compares the standard error of a command. So this server prints the exception
    of a handler only until the block ends. It never prints an `OSError`, because tests break connections on purpose.
    """

    daemon_threads = True
    request_queue_size = 128

    def __init__(
        self,
        handler: Callable[..., BaseRequestHandler],
        host: str = "127.0.0.1",
        tls: ssl.SSLContext | None = None,
    ) -> None:
        super().__init__((host, 0), handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.port: int = self.server_address[1]
        self.address = f"{host}:{self.port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"
        self.closed = Event()
        """It is set when the `with` block ends. A handler that waits or retries should then give up."""

    def __enter__(self) -> Self:
        Thread(target=self.serve_forever, args=(SHUTDOWN_POLL_S,), daemon=True).start()
        return self

    def __exit__(self, *details: object) -> None:
        self.closed.set()
        self.shutdown()
        self.server_close()

    def handle_error(self, request: socket.socket, client_address: tuple[str, int]) -> None:
        if not self.closed.is_set() and not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


class QuietHandler(BaseHTTPRequestHandler):
    """The base of the HTTP handlers of a `LoopbackServer`. It logs no request and no timeout to standard error."""

    def log_message(self, format: str, *args: object) -> None:
        pass
