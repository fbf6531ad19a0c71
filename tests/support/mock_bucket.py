"""A small object server on the loopback address, which accepts the single puts and ranged gets of all three clouds.

It checks no signature and no checksum header, as some real servers do not.
"""

import re
import ssl
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


class MockBucket(ThreadingHTTPServer):
    """This server stores `objects` by their paths, and records the method, path and headers of all `requests`."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_address[1]}"
        self.objects: dict[str, bytes | None] = {}
        self.requests: list[tuple[str, str, dict[str, str]]] = []
        self.transform_put: Callable[[bytes], bytes | None] = bytes
        """A function that turns the body of a put into what is stored. If it returns None, nothing is stored."""
        self.refusal: tuple[int, str] | None = None
        """The status and the error code with which every get is answered."""
        Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def server_bind(self) -> None:
        """Bind without the look-up of a name that the base class makes."""
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def __exit__(self, *details: object) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: MockBucket

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.objects[self.path] = self.server.transform_put(body)
        self._respond(200, b"")

    def do_GET(self) -> None:
        data = self.server.objects.get(self.path)
        if data is None or self.server.refusal:
            status, code = self.server.refusal or (404, "NoSuchKey")
            self._respond(status, f"<Error><Code>{code}</Code></Error>".encode())
            return
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        last = min(last, len(data) - 1)
        self._respond(206, data[first : last + 1], f"bytes {first}-{last}/{len(data)}")

    def _respond(self, status: int, body: bytes, content_range: str = "") -> None:
        self.server.requests.append((self.command, self.path, {k.lower(): v for k, v in self.headers.items()}))
        self.send_response(status)
        self.send_header("ETag", '"no checksum"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(body)))
        if content_range:
            self.send_header("Content-Range", content_range)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing."""
