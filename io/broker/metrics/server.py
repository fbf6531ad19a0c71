"""This module is a small HTTP/1.1 server for read-only pages, built on h11.

Invariant: no request changes anything or stops the node; connections, their memory and their time are bounded.
"""

import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

import h11
import trio

from odradek.io.base.host_header import HostCheck

ACCEPT_AGAIN_S = 0.1

CONNECTIONS_MAX = 16
"""The maximum number of HTTP connections. Their descriptors are among those that `serve` reserves."""

HEAD_BYTES_MAX = 16 * 1024
READ_BYTES = 4096

REQUEST_S_MAX = 120.0
"""How long a connection may take to send its next request. It is longer than the usual intervals between scrapes."""

RESPONSE_S_MAX = 30.0
"""The time limit for building and sending one response."""


class Page(NamedTuple):
    """A `Page` is an HTTP response. Its body is sent in chunks, so that the node's event loop, which shares the thread,
    can run between them."""

    status: int
    chunks: Sequence[bytes]
    content_type: str = "text/plain; charset=utf-8"


def line(status: int, text: str) -> Page:
    """Build an HTTP response with this status, whose body is one line of text."""
    return Page(status, (f"{text}\n".encode(),))


class Server:
    """A `Server` serves `pages` by their paths. Each of `trees` serves its path and all paths below it, and is called
    with the requested path. `tell(text, **fields)` logs a note."""

    def __init__(
        self,
        pages: Mapping[str, Callable[[], Awaitable[Page]]],
        log: Callable[..., None],
        trees: Mapping[str, Callable[[str], Awaitable[Page]]] | None = None,
    ) -> None:
        self.pages = pages
        self.trees = trees or {}
        self.tell = log
        self.busy: dict[trio.CancelScope, bool] = {}
        """Maps the cancel scope of each connection, oldest first, to whether a response is in progress on it."""

    async def run(self, sock: socket.socket, host_check: HostCheck) -> None:
        """Accept connections on a listening socket until the task is cancelled; then close it."""
        self._host_check = host_check
        async with trio.SocketListener(trio.socket.from_stdlib_socket(sock)) as listener, trio.open_nursery() as tasks:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:
                    self.tell("HTTP connection not accepted", why=error.strerror)
                    await trio.sleep(ACCEPT_AGAIN_S)
                    continue
                self._evict_connection()
                scope = trio.CancelScope()
                self.busy[scope] = False
                tasks.start_soon(self._serve, stream, scope)

    def _evict_connection(self) -> None:
        """Close the oldest idle connection, else the oldest, if `CONNECTIONS_MAX` are open. If the new connection were
        refused instead, a few forgotten ones would make the liveness probe fail."""
        if len(self.busy) >= CONNECTIONS_MAX:
            oldest = min(self.busy, key=self.busy.__getitem__)
            del self.busy[oldest]
            oldest.cancel()
            self.tell("HTTP connection closed, too many are open")

    async def _serve(self, stream: trio.SocketStream, scope: trio.CancelScope) -> None:
        http = h11.Connection(h11.SERVER, HEAD_BYTES_MAX)
        with stream.socket, scope, suppress(trio.BrokenResourceError, h11.LocalProtocolError):
            while True:
                await self._exchange(stream, http, scope)
                if http.our_state is not h11.DONE or http.their_state is not h11.DONE:
                    break
                http.start_next_cycle()
        self.busy.pop(scope, None)

    async def _exchange(self, stream: trio.SocketStream, http: h11.Connection, scope: trio.CancelScope) -> None:
        """Read one request and send its response. The body of a request is not read: its connection closes instead."""
        self._begin(scope, busy=False)
        try:
            while (request := http.next_event()) is h11.NEED_DATA:
                http.receive_data(await stream.receive_some(READ_BYTES))
            if not isinstance(request, h11.Request):
                return
            http.next_event()
        except h11.RemoteProtocolError as error:
            await _send(stream, http, line(error.error_status_hint, "invalid HTTP request"), body=True)
            return
        self._begin(scope, busy=True)
        await _send(stream, http, await self._page(request), body=request.method != b"HEAD")

    def _begin(self, scope: trio.CancelScope, busy: bool) -> None:
        scope.deadline = trio.current_time() + (RESPONSE_S_MAX if busy else REQUEST_S_MAX)
        if scope in self.busy:
            self.busy[scope] = busy

    async def _page(self, request: h11.Request) -> Page:
        host = next((value.decode("latin-1") for name, value in request.headers if name == b"host"), None)
        if why := self._host_check.why_refused(host):
            return line(403, why)
        path = request.target.partition(b"?")[0].decode("latin-1")
        tree = next((tree for root, tree in self.trees.items() if f"{path}/".startswith(f"{root}/")), None)
        if path not in self.pages and tree is None:
            return line(404, f"no such page: use {', '.join((*self.pages, *self.trees))}")
        if request.method not in (b"GET", b"HEAD"):
            return line(405, "this page can only be read: use GET")
        try:
            return await (self.pages[path]() if tree is None else tree(path))
        except Exception as bug:  # A page only reads, so the state of the node is intact.
            self.tell("internal error in an HTTP page: please report it", level="error", path=path, error=repr(bug))
            return line(500, "internal error: see the log")


async def _send(stream: trio.SocketStream, http: h11.Connection, page: Page, body: bool) -> None:
    headers = [
        ("Content-Type", page.content_type),
        ("Content-Length", str(sum(map(len, page.chunks)))),
        ("Cache-Control", "no-store"),
        ("X-Content-Type-Options", "nosniff"),
        ("Allow", "GET, HEAD"),
    ]
    if http.their_state is not h11.DONE:
        headers.append(("Connection", "close"))
    head = h11.Response(status_code=page.status, reason=HTTPStatus(page.status).phrase, headers=headers)
    await stream.send_all(http.send(head))
    for chunk in page.chunks if body else ():
        await stream.send_all(http.send(h11.Data(chunk)))
    http.send(h11.EndOfMessage())
