"""An HTTP stand-in plays a web service that the scenario's services call, such as a payment provider.

It is a small HTTP/1.1 server in the scenario's own event loop, so no fault kills it, and its handler shares variables
with the scenario. It works on simulated time and on real time.

Invariant: a response is lost only after the handler has acted. The caller then cannot know whether it has.
"""

import asyncio
import inspect
import json
import re
import socket
from collections.abc import Callable, Coroutine, Mapping
from contextlib import closing, suppress
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, urlsplit

import h11

from odradek.sim.testing.observing.observed import FAILED, FAULT, HTTP_CALL, LOST_RESPONSE, Change
from odradek.sim.testing.observing.service_calls import route_name
from odradek.sim.testing.services.stage import Stage
from odradek.sim.world.randomness import stream

SILENCE_S: Final = 60.0
"""How long a connection stays open after its response was lost, unless the client gives up earlier."""
BODY_BYTES_MAX: Final = 16 << 20
READ_BYTES: Final = 1 << 16
BODY_BYTES_SHOWN: Final = 200
KEY_HEADER: Final = re.compile(r"idempoten|^paypal-request-id$")
"""The names of the headers that hold an idempotency key."""
READING_METHODS: Final = ("GET", "HEAD", "OPTIONS")
UNAVAILABLE: Final = 503
DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class HttpRequest(NamedTuple):
    """This is an HTTP request that a service has sent to the scenario's fake web service (`World.serve_http`)."""

    method: str
    target: str
    """The path with its query, as it was sent."""
    headers: dict[str, str]
    """The names are in lower case."""
    body: bytes
    client: str
    """The name of the service that sent it; in real time its IP address."""

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query(self) -> dict[str, str]:
        return dict(parse_qsl(self.target.partition("?")[2], keep_blank_values=True))

    def json(self) -> Any:
        """Parse the body as JSON."""
        return json.loads(self.body)


Handler = Callable[[HttpRequest], object]
"""A function or coroutine function. It returns a body, `(status, body)` or `(status, body, headers)`. A body is bytes,
text, None, or a value for JSON. If it raises `TimeoutError`, the response is lost."""


def address_of(url: str) -> str:
    """Return the `host:port` of a URL. Raises ValueError unless it is a URL for HTTP without a path."""
    parts = urlsplit(_with_scheme(url))
    if parts.scheme not in DEFAULT_PORTS or not parts.hostname or parts.path.strip("/") or parts.query:
        raise ValueError(f"give a URL without a path, such as 'https://payments.example', not {url!r}")
    return f"{parts.hostname}:{parts.port or DEFAULT_PORTS[parts.scheme]}"


def route_of(address: str, request: HttpRequest) -> str:
    """Return the name that the requests of one kind share, such as `PUT pay:80/charges/…`."""
    return route_name(request.method, address, request.path)


def idempotency_key(request: HttpRequest) -> str:
    """Return the idempotency key in the headers of a request; empty if it has none."""
    return next((value for name, value in request.headers.items() if KEY_HEADER.search(name)), "")


def _with_scheme(url: str) -> str:
    return url if "//" in url else f"http://{url}"


async def serve_connections(
    stage: Stage, listener: socket.socket, serve: Callable[[socket.socket, str], Coroutine[Any, Any, None]]
) -> None:
    """Give each connection to `serve`, with the name of its service. Raises what that raises."""
    loop = asyncio.get_running_loop()
    listener.settimeout(0)  # Non-blocking.
    try:
        async with asyncio.TaskGroup() as connections:
            while True:
                connection, address = await loop.sock_accept(listener)
                connections.create_task(serve(connection, stage.client_at(*address)))
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    finally:
        listener.close()


class HttpStandIn:
    """This class serves one address with a handler. `World.serve_http` makes it."""

    def __init__(self, stage: Stage, seed: int, url: str, handler: Handler, timeouts: float) -> None:
        if not 0 <= timeouts <= 1:
            raise ValueError(f"timeouts is the share of the responses that are lost, from 0 to 1, not {timeouts!r}")
        self.timeouts = timeouts
        """The share of the responses that are lost. A scenario may change it."""
        self.address = address_of(url)
        self._stage = stage
        self._handler = handler
        self._randomness = stream(str(seed), "stand-in", self.address)
        self._listener = socket.create_server(("127.0.0.1", 0))
        port = self._listener.getsockname()[1]
        reachable = stage.forward(self.address, port)
        self.url = _with_scheme(url).rstrip("/") if reachable else f"http://127.0.0.1:{port}"
        """Where the services reach it. In real time this is a free port of 127.0.0.1."""

    async def serve(self) -> None:
        """Serve until the task is cancelled. Raises what the handler raises."""
        await serve_connections(self._stage, self._listener, self._serve_connection)

    async def _serve_connection(self, connection: socket.socket, client: str) -> None:
        reader, writer = await asyncio.open_connection(sock=connection)
        protocol = h11.Connection(h11.SERVER)
        with closing(writer):
            while (request := await _read_request(protocol, reader, writer, client)) is not None:
                response = await self._respond(request)
                if response is None:
                    text = f"acted on {request.method} {request.path} from {client}, but its response was lost"
                    self._stage.observed.add(self.address, FAULT, text, detail=LOST_RESPONSE)
                    with suppress(OSError):
                        await asyncio.wait_for(reader.read(READ_BYTES), SILENCE_S)
                    return
                head, body = response
                has_body = request.method != "HEAD" and head.status_code not in (204, 304)
                events = (head, h11.Data(body if has_body else b""), h11.EndOfMessage())
                writer.write(b"".join(protocol.send(event) or b"" for event in events))
                if protocol.our_state is not h11.DONE:
                    return
                protocol.start_next_cycle()

    async def _respond(self, request: HttpRequest) -> tuple[h11.Response, bytes] | None:
        """Call the handler. Return the head and the body of the response, or None if it is lost."""
        if (refusal_s := self._stage.calls.http_refusal_s) is not None:
            delay_s = refusal_s(self._stage.observed.latest_life(request.client), route_of(self.address, request))
            if delay_s is not None:
                self._record(request, UNAVAILABLE)
                await asyncio.sleep(delay_s)
                return _response(UNAVAILABLE, {"error": "unavailable"})
        try:
            result = self._handler(request)
            if inspect.isawaitable(result):
                result = await result
        except TimeoutError:
            self._record(request, None)
            return None
        head, body = _response(*result) if isinstance(result, tuple) else _response(200, result)
        self._record(request, head.status_code)
        return None if self._randomness.random() < self.timeouts else (head, body)

    def _record(self, request: HttpRequest, status: int | None) -> None:
        """Record the HTTP call as an event of the run. A request that only reads is recorded without a `Change`."""
        body = request.body[:BODY_BYTES_SHOWN].decode(errors="replace")
        key = idempotency_key(request)
        text = f"called {request.method} {self.address}{request.target} {body}".rstrip()
        text += (f" with the idempotency key {key}" if key else "") + ("" if status is None else f": {status}")
        target = route_of(self.address, request)
        change = Change(target, f"{request.target} {body}", text, key, may_be_idempotent=request.method != "POST")
        changes = () if request.method in READING_METHODS else (change,)
        observed = self._stage.observed
        tag = FAILED if status is not None and status >= 400 else ""
        read = "" if changes else target
        observed.add(observed.latest_life(request.client), HTTP_CALL, text, tag=tag, changes=changes, read=read)


async def _read_request(
    protocol: h11.Connection, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, client: str
) -> HttpRequest | None:
    """Return the next request; None if the client has gone, or does not speak HTTP."""
    head = None
    body = bytearray()
    with suppress(OSError, h11.RemoteProtocolError):
        while not isinstance(event := protocol.next_event(), h11.ConnectionClosed):
            if event is h11.NEED_DATA:
                if protocol.they_are_waiting_for_100_continue:
                    writer.write(protocol.send(h11.InformationalResponse(status_code=100, headers=[])))
                protocol.receive_data(await reader.read(READ_BYTES))
            elif isinstance(event, h11.Request):
                head = event
            elif isinstance(event, h11.Data):
                body += event.data
                if len(body) > BODY_BYTES_MAX:
                    raise ValueError(f"{client} sent a stand-in a body of more than {BODY_BYTES_MAX:,} bytes")
            else:
                assert head is not None
                headers = {name.decode(): value.decode("latin-1") for name, value in head.headers}
                return HttpRequest(head.method.decode(), head.target.decode(), headers, bytes(body), client)
    return None


def _response(status: int, body: object, headers: Mapping[str, str] | None = None) -> tuple[h11.Response, bytes]:
    if body is None or isinstance(body, bytes):
        media_type, content = "application/octet-stream", body or b""
    elif isinstance(body, str):
        media_type, content = "text/plain; charset=utf-8", body.encode()
    else:
        media_type, content = "application/json", json.dumps(body).encode()
    fields = {"content-type": media_type} | {name.lower(): value for name, value in (headers or {}).items()}
    fields["content-length"] = str(len(content))
    return h11.Response(status_code=status, headers=list(fields.items())), content
