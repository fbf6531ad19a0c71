"""This module builds the few Kafka frames that the benchmarks send. It avoids Odradek's codec, so that its bugs show.

The frames are old versions: Produce v7, Fetch v4, ListOffsets v1 and ApiVersions v0.
Invariant: a frame is the same bytes each time it is sent; only the broker's response differs.
"""

import socket
import struct

import crc32c

PRODUCE, FETCH, LIST_OFFSETS, API_VERSIONS = 0, 1, 2, 18
ACKS_ALL = -1
RESPONSE_BYTES_MAX = 64 * 1024 * 1024


def text(value: str) -> bytes:
    raw = value.encode()
    return struct.pack(">h", len(raw)) + raw


def varint(value: int) -> bytes:
    """Zigzag varint, as records use it."""
    rest = value << 1 if value >= 0 else ~(value << 1)
    out = bytearray()
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    return bytes(out)


def batch(value: bytes, timestamp_ms: int = 1_700_000_000_000, records: int = 1, first_key: int | None = None) -> bytes:
    """A v2 batch of equal values without headers, with a right CRC.  With `first_key`, the keys count up from it."""
    keys = [varint(-1) if first_key is None else varint(8) + (first_key + n).to_bytes(8) for n in range(records)]
    rest = varint(len(value)) + value + varint(0)
    inners = [b"\0" + varint(0) + varint(delta) + key + rest for delta, key in enumerate(keys)]
    covered = struct.pack(">hiqqqhii", 0, records - 1, timestamp_ms, timestamp_ms, -1, -1, -1, records)
    covered += b"".join(varint(len(inner)) + inner for inner in inners)
    checked = struct.pack(">ibI", -1, 2, crc32c.crc32c(covered)) + covered
    return struct.pack(">qi", 0, len(checked)) + checked


def framed(api: int, version: int, body: bytes) -> bytes:
    frame = struct.pack(">hhi", api, version, 1) + text("bench") + body
    return struct.pack(">i", len(frame)) + frame


def produce_frame(topic: str, partition: int, records: bytes) -> bytes:
    body = struct.pack(">hhii", -1, ACKS_ALL, 30_000, 1) + text(topic)
    return framed(PRODUCE, 7, body + struct.pack(">iii", 1, partition, len(records)) + records)


def produce_error(response: bytes) -> int:
    """The error code of a Produce v7 response for one partition."""
    (name_bytes,) = struct.unpack_from(">h", response, 8)
    (code,) = struct.unpack_from(">h", response, 10 + name_bytes + 8)
    return int(code)


def fetch_frame(topic: str, offset: int, size: int, wait_ms: int = 0, partition: int = 0) -> bytes:
    body = struct.pack(">iiiibi", -1, wait_ms, 1, size, 0, 1) + text(topic)
    return framed(FETCH, 4, body + struct.pack(">iiqi", 1, partition, offset, size))


def fetched(response: bytes) -> bytes:
    """The records in the response to a `fetch_frame`."""
    (name_bytes,) = struct.unpack_from(">h", response, 12)
    return response[14 + name_bytes + 4 + 30 :]


def connect(address: tuple[str, int], timeout_s: float = 30.0) -> socket.socket:
    sock = socket.create_connection(address, timeout=timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def read_exactly(sock: socket.socket, count: int) -> bytes:
    parts = bytearray()
    while len(parts) < count:
        chunk = sock.recv(count - len(parts))
        if not chunk:
            raise ConnectionError(f"the broker closed after {len(parts)} of {count} bytes of an answer")
        parts += chunk
    return bytes(parts)


def ask(sock: socket.socket, frame: bytes) -> bytes:
    """Send one frame, return its answer without the length prefix."""
    sock.sendall(frame)
    return answer(sock)


def answer(sock: socket.socket) -> bytes:
    """The next answer, without the length prefix."""
    (size,) = struct.unpack(">i", read_exactly(sock, 4))
    if not 4 <= size <= RESPONSE_BYTES_MAX:
        raise ConnectionError(f"an answer of {size} bytes is no answer")
    return read_exactly(sock, size)


def receive(sock: socket.socket, view: memoryview) -> int:
    """Read one response into `view`; returns its size."""
    size, got = int.from_bytes(read_exactly(sock, 4)), 0
    while got < size:
        if not (came := sock.recv_into(view[got:size])):
            raise SystemExit("the broker closed the connection")
        got += came
    return size


def log_end(address: tuple[str, int], topic: str, partitions: int | list[int]) -> int:
    """Records the broker says it holds in these partitions, or in so many: what was acknowledged must be there."""
    numbers = range(partitions) if isinstance(partitions, int) else partitions
    asked = b"".join(struct.pack(">iq", partition, -1) for partition in numbers)
    body = struct.pack(">ii", -1, 1) + text(topic) + struct.pack(">i", len(numbers)) + asked
    with connect(address) as sock:
        answer = ask(sock, framed(LIST_OFFSETS, 1, body))
    (name_bytes,) = struct.unpack_from(">h", answer, 8)
    at = 10 + name_bytes + 4
    total = 0
    for _ in numbers:
        partition, code, _timestamp, offset = struct.unpack_from(">ihqq", answer, at)
        if code:
            raise RuntimeError(f"ListOffsets of {topic}-{partition} answered error {code}")
        total += offset
        at += 22
    return total
