"""This module is a client connection that compares whole responses, and measures how long the node took for each.

It writes and reads messages with the reference codec, `interpret.py`, which nodes do not use. So a mistake in a node's
generated codec cannot be hidden by the same mistake in the client.
"""

from collections import deque
from collections.abc import Iterator
from random import Random
from struct import pack
from typing import Any, Final, NamedTuple

from odradek.core.types import MS, ConnId, Instant
from odradek.core.wire import interpret
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS, ApiSchema
from odradek.core.wire.schema import Field, shape
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.requests.batches import padded, unsigned_varint
from odradek.sim.world.net import US, Conn

ANY: Final[Any] = object()
"""The value of a field of an expected response about which nothing is promised."""

DELAY_US: Final = 20
"""The delay of the network. It is constant, so that the time which a node takes can be measured exactly."""

DISK_MS: Final = 15
"""The time by which the disk may delay a response."""

UNUSUAL_SHARE: Final = 0.15
"""The share of requests that `UnusualWriter` encodes."""

REWRITTEN_BYTES_MAX: Final = 200
"""A response up to this size is encoded again, to check that it has the canonical bytes."""


def api_of(message: Any) -> ApiSchema:
    key = shape(message).key
    assert key is not None
    return APIS[key]


def tag_section(*fields: tuple[int, bytes]) -> bytes:
    """Encode tagged fields, each given by its tag and its content (KIP-482)."""
    encoded = [unsigned_varint(tag) + unsigned_varint(len(content)) + content for tag, content in fields]
    return unsigned_varint(len(fields)) + b"".join(encoded)


def differences(actual: Any, promised: Any, version: int) -> Iterator[str]:
    """Describe the fields in which two messages differ in this version. The wording of errors is not compared."""
    if promised is ANY or actual == promised:
        return
    if type(actual) is type(promised) and hasattr(actual, "__wire__"):
        for field in shape(actual).fields:
            if field.carried(version) and not field.name.endswith("error_message"):
                inner = differences(getattr(actual, field.name), getattr(promised, field.name), version)
                yield from (f".{field.name}{difference}" for difference in inner)
    elif isinstance(actual, tuple) and isinstance(promised, tuple) and len(actual) == len(promised):
        for index, entry in enumerate(actual):
            yield from (f"[{index}]{difference}" for difference in differences(entry, promised[index], version))
    elif isinstance(actual, bytes) and isinstance(promised, bytes):
        yield f" has {len(actual)} bytes, which are not the {len(promised)} promised ones"
    else:
        yield f" is {actual!r:.300}, but {promised!r:.300} is promised"


class UnusualWriter(interpret.Writer):
    """This encoder of flexible versions pads lengths and adds unknown tagged fields, which must change nothing."""

    def __init__(self, version: int, rng: Random) -> None:
        super().__init__(version, flexible=True)
        self.rng = rng

    def length(self, field: Field, size: int) -> bytes:
        return padded(super().length(field, size), self.rng.randint(1, 5))

    def struct(self, value: Any) -> bytes:
        encoded = super().struct(value)
        if any(field.tag is not None and getattr(value, field.name) != field.default for field in shape(value).fields):
            return encoded
        unknown = [(tag, bytes(self.rng.randrange(3))) for tag in (100, 128) if self.rng.random() < 0.5]
        return encoded[:-1] + tag_section(*unknown)


class SentRequest(NamedTuple):
    """A request whose response has not been read yet."""

    body: Any
    version: int
    correlation_id: int
    time: Instant


class ReferenceConnection:
    """A connection to one node, by default the first. It implements `net.End`."""

    def __init__(self, cluster: SandboxCluster, node: str = "", port: int = PORT) -> None:
        self.sandbox = cluster.sandbox
        self.closed = False
        self.frames: deque[tuple[bytes, Instant]] = deque()
        """The responses that have arrived and were not read yet, with the times of their arrival."""
        self.elapsed_ns = 0
        """The time that the node took for the response that was read last."""
        self._client_id = self.sandbox.rng.choice([b"\xff\xff", b"\0\0", b"\0\3app"])
        """The encoded client id, which may be null or empty."""
        self._correlation_id = 0
        self._pending: deque[SentRequest] = deque()
        dialled: list[Conn | None] = []
        self.sandbox.net.dial("application", node or next(iter(cluster.running)), port, self, dialled.append)
        self.sandbox.run_until(lambda: dialled)
        self._conn = dialled[0] or self.sandbox.fail("a node accepts no connection")
        self.number = ConnId(self._conn.number)
        """The id by which the node knows this connection."""

    @property
    def pauses(self) -> int:
        """How often the node paused the last request to serve others. A simulated pause takes one nanosecond, and
        everything else takes whole microseconds."""
        return self.elapsed_ns % US

    def encode(self, body: Any, version: int, *, unusual: bool = False) -> bytes:
        """Return the frame of the next request, without its size."""
        api = api_of(body)
        header = pack(">hhi", api.key, version, self._correlation_id) + self._client_id
        if not api.is_flexible(version):
            return header + interpret.write(body, version)
        if unusual:
            return header + tag_section((0, b"")) + UnusualWriter(version, self.sandbox.rng).struct(body)
        return header + tag_section() + interpret.write(body, version)

    def send(self, body: Any, version: int | None = None, frame: bytes | None = None) -> None:
        """Send a request, by default in a drawn version. `frame` replaces its encoding."""
        api = api_of(body)
        if version is None:
            version = self.sandbox.rng.randint(api.lowest, api.settled)
        if frame is None:
            frame = self.encode(body, version, unusual=self.sandbox.happens(UNUSUAL_SHARE))
        if api.key != ApiKey.PRODUCE or body.acks != 0:
            self._pending.append(SentRequest(body, version, self._correlation_id, self.sandbox.world.now))
        self._correlation_id += 1
        self.send_frame(frame)

    def send_frame(self, frame: bytes) -> None:
        self._conn.send(to_server=True, data=pack(">i", len(frame)) + frame)

    def receive(self) -> Any:
        """Wait for the response to the oldest request, and decode it."""
        sandbox = self.sandbox
        request = self._pending.popleft()
        api = api_of(request.body)
        sandbox.run_until(lambda: self.frames or self.closed)
        if not self.frames:
            sandbox.fail(f"no response (closed: {self.closed}) to version {request.version} of {request.body!r:.600}")
        frame, arrival = self.frames.popleft()
        self.elapsed_ns = arrival - request.time - 2 * DELAY_US * US
        header = pack(">ii", len(frame) - 4, request.correlation_id)
        if api.is_flexible(request.version) and api.key != ApiKey.API_VERSIONS:
            header += tag_section()
        what = f"a response to version {request.version} of {api.name}"
        sandbox.expect(f"the header of {what}", frame[: len(header)], header)
        try:
            response, size = interpret.read(api.response, request.version, frame[len(header) :])
        except WireError as error:
            sandbox.fail(f"{what} is malformed: {error}")
        sandbox.expect(f"the size of {what}", len(frame), len(header) + size)
        if size <= REWRITTEN_BYTES_MAX:
            sandbox.expect(f"the bytes of {what}", frame, header + interpret.write(response, request.version))
        return response

    def expect(self, promised: Any, after_ms: int | None = None, case: str = "") -> Any:
        """Require that the next response is `promised`, and comes `after_ms` after its request. Returns it."""
        request = self._pending[0]
        response = self.receive()
        wrong = next(differences(response, promised, request.version), "")
        if not wrong and after_ms is not None and not after_ms <= self.elapsed_ns // MS <= after_ms + DISK_MS:
            wrong = f" comes after {self.elapsed_ns // MS} ms, but {after_ms} ms are promised"
        if wrong:
            self.sandbox.fail(f"response{wrong}, for version {request.version} of {case or repr(request.body)[:900]}")
        return response

    def check(self, body: Any, promised: Any, version: int | None = None, case: str = "") -> Any:
        """Send a request whose response must be `promised`, and must come without a wait. Returns the response."""
        self.send(body, version)
        return self.expect(promised, after_ms=0, case=case)

    def expect_closed(self, cause: str) -> None:
        """Require that the node closes the connection without a further response."""
        self.sandbox.run_until(lambda: self.frames or self.closed, DISK_MS)
        self.sandbox.require(self.closed and not self.frames, f"{cause} does not close the connection")

    def close(self) -> None:
        self._conn.close(by_server=False)

    def arrived(self, conn: Conn, data: bytes) -> None:
        self.frames.append((data, self.sandbox.world.now))  # The network of a sandbox splits no frame.

    def broke(self, conn: Conn) -> None:
        self.closed = True
