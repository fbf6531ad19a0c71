"""HTTP servers on the loopback network for tests of HTTP clients: one that follows a script, and a proxy."""

import select
import socket
import ssl
from contextlib import suppress
from typing import NamedTuple

from tests.support.loopback_server import LoopbackServer, QuietHandler

DROP = "the server closes the connection without a response"
HANG = "the server does not respond until it is closed"


class Seen(NamedTuple):
    method: str
    target: str
    headers: dict
    client: str
    """The common name in the client's certificate, or ""."""


class Scripted(LoopbackServer):
    """It gives each response of `script` once, and then `usual`. A response is (status, body, headers), DROP or HANG.

    With `tunnel_to`, it is a proxy that connects each CONNECT request to that address, whichever one is requested.
    """

    def __init__(self, host="127.0.0.1", tls=None):
        super().__init__(_Handler, host, tls)
        self.script, self.seen = [], []
        self.usual = (200, b"[]", {})
        self.tunnel_to = None


class _Handler(QuietHandler):
    timeout = 60

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        certificate = self.connection.getpeercert() if isinstance(self.connection, ssl.SSLSocket) else None
        client = certificate["subject"][0][0][1] if certificate else ""
        self.server.seen.append(Seen(self.command, self.path, dict(self.headers), client))
        if self.command == "CONNECT" and self.server.tunnel_to:
            self._tunnel()
            return
        response = self.server.script.pop(0) if self.server.script else self.server.usual
        if response == HANG:
            self.server.closed.wait(60)
        elif response != DROP:
            status, body, headers = response
            self.send_response_only(status)
            for name, value in {"Content-Length": len(body), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    do_POST = do_PUT = do_DELETE = do_CONNECT = do_GET

    def _tunnel(self):
        with socket.create_connection(self.server.tunnel_to, 60) as upstream, suppress(OSError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {self.connection: upstream, upstream: self.connection}
            while (ready := select.select(list(other), [], [], 60)[0]) and (data := ready[0].recv(65536)):
                other[ready[0]].sendall(data)
