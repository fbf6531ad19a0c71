"""This ASGI middleware checks every HTTP request before the application sees it.

It checks the Host header (against DNS rebinding), the origin of requests that can change something (against cross-site
request forgery), the credentials, and the size of the body. The checks are the same for every path.

Invariant: the application gets only admitted requests, each with its whole body. `scope["user"]` is the name of the
user of `Site.users`, or None. `scope["visitor"]` is the result of `Gate.admit`, or None.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from odradek.io.base.host_header import HostCheck, host_name
from odradek.io.base.reloading import Reloading
from odradek.io.web.site import Site
from odradek.io.web.users import credentials

BODY_WAIT_S = 30.0
BODIES_MAX = 32
"""The requests in progress may together hold this many times the maximum body size."""

USERS_REALM = "odradek"
"""The realm of the logins of `Site.users`."""

READING = ("GET", "HEAD", "OPTIONS")
"""The methods that change nothing. Their origin is not checked."""

Refusal = Callable[[int, str], Response]
"""Makes the response to a rejected request from its status and one sentence."""


def plain(status: int, text: str) -> Response:
    """Return the response to a rejected request as plain text."""
    return PlainTextResponse(f"{text}\n", status)


class Rejected(Exception):
    """A request has failed a check. The arguments are the HTTP status and one sentence for the client."""


class Gate(NamedTuple):
    """An application's own login. It comes before the body is read, so that strangers cannot use up
    the memory for bodies."""

    realm: str
    admit: Callable[[str], Awaitable[object]]
    """Returns the visitor with an Authorization header. Raises `Rejected`."""


GateOf = Callable[[str], Gate | None]
"""Returns the gate of a path, if it has one."""


def challenge(realm: str) -> str:
    """The WWW-Authenticate header of a response with the status 401."""
    return f'Basic realm="{realm}", charset="UTF-8"'


class Guard:
    """An ASGI application that passes to `app` only the requests that pass all checks, and rejects the others with
    `refusal`."""

    def __init__(self, app: ASGIApp, site: Site, body_bytes_max: int, refusal: Refusal, gate_of: GateOf) -> None:
        self._app = app
        self._gate_of = gate_of
        self._site = site
        self._host_check = HostCheck(site.sock, site.hosts)
        self._body_bytes_max = body_bytes_max
        self._refusal = refusal
        self._held_bytes = 0
        """The total size of the bodies of all requests in progress."""
        self._hashing = asyncio.Lock()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        body = bytearray()
        gate = self._gate_of(scope["path"])
        try:
            if why := self._host_check.why_refused(headers.get("host")):
                raise Rejected(403, why)
            if scope["method"] not in READING:
                self._check_origin(headers)
            scope["user"] = await self._user(headers.get("authorization", ""))
            scope["visitor"] = gate and await gate.admit(headers.get("authorization", ""))
            await self._read(headers, receive, body)
        except Rejected as error:
            response = self._refusal(*error.args)
            response.headers["X-Content-Type-Options"] = "nosniff"
            if response.status_code == 401:
                response.headers["WWW-Authenticate"] = challenge(gate.realm if gate else USERS_REALM)
            await response(scope, receive, send)
        else:
            await self._app(scope, _replaying(bytes(body), receive), send)
        finally:
            self._held_bytes -= len(body)

    def _check_origin(self, headers: Headers) -> None:
        """Reject a request from a page of another site. Browsers report the origin in Sec-Fetch-Site or Origin; other
        clients send neither header, and are allowed."""
        fetch_site, origin = headers.get("sec-fetch-site"), headers.get("origin")
        if fetch_site is not None:
            same_origin = fetch_site in ("same-origin", "none")
        elif origin is not None:
            same_origin = origin.partition("://")[2] == headers.get("host") or host_name(origin) in self._site.hosts
        else:
            same_origin = True
        if not same_origin:
            raise Rejected(403, "a page of another site cannot change anything here")

    async def _user(self, authorization: str) -> str | None:
        users = self._site.users
        if users is None:
            return None
        login = credentials(authorization)
        if login is None:
            raise Rejected(401, "this server requires a user name and a password")
        if isinstance(users, Reloading):
            users = users.current()
        if not users.recognizes(*login):
            async with self._hashing:  # Wrong passwords occupy one thread at most.
                if not users.recognizes(*login) and not await asyncio.to_thread(users.verify, *login):
                    raise Rejected(401, "the user name or the password is wrong")
        return login[0]

    async def _read(self, headers: Headers, receive: Receive, body: bytearray) -> None:
        announced = int(headers.get("content-length", "0"))
        more = announced > 0 or "transfer-encoding" in headers
        try:
            async with asyncio.timeout(BODY_WAIT_S if more else None):
                while more and max(announced, len(body)) <= self._body_bytes_max:
                    message = await receive()
                    if message["type"] != "http.request":
                        raise Rejected(400, "the connection closed inside the request")
                    body += message["body"]
                    self._held_bytes += len(message["body"])
                    if self._held_bytes > BODIES_MAX * max(self._body_bytes_max, 1 << 20):
                        raise Rejected(503, "too many large requests are in progress: try again")
                    more = message["more_body"]
        except TimeoutError:
            raise Rejected(408, f"the request did not arrive within {BODY_WAIT_S:.0f} s") from None
        if max(announced, len(body)) > self._body_bytes_max:
            raise Rejected(413, f"the request is larger than {self._body_bytes_max} bytes")


def _replaying(body: bytes, receive: Receive) -> Receive:
    unread: list[Message] = [{"type": "http.request", "body": body, "more_body": False}]

    async def replay() -> Message:
        if unread:
            return unread.pop()
        message = await receive()
        return await receive() if message["type"] == "http.request" else message  # An empty body was not read.

    return replay
