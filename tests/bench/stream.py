"""This program is a raw client for large batches: it writes prebuilt batches to one partition, and fetches them again.

It parses only frames and batch headers, so that the broker limits the rate, and not a client library.
Invariant: as librdkafka does by default, it sends batches of 1 MB, and fetches 1 MiB with one request at a time.
"""

import json
import socket
import struct
import time

from tests.bench import gauge, leaders, wire
from tests.bench.clients import client_parser, timed

RECORD_BYTES, BATCH_RECORDS = 1024, 960
FETCH_BYTES = 1 << 20
IN_FLIGHT = 5
AGE_S = 1.0
"""The pause before the reading.  Odradek checks records of this age before it sends them."""


def write(sock: socket.socket, topic: str, batches: int) -> None:
    frame = wire.produce_frame(topic, 0, wire.batch(bytes(RECORD_BYTES), records=BATCH_RECORDS))
    for at in range(batches + IN_FLIGHT):
        if at >= IN_FLIGHT and (code := wire.produce_error(wire.answer(sock))):
            raise SystemExit(f"the broker refused a batch with error {code}")
        if at < batches:
            sock.sendall(frame)


def read(sock: socket.socket, topic: str, batches: int) -> None:
    """Each response has one whole batch.  Kafka adds the beginning of the next."""
    view = memoryview(bytearray(2 * FETCH_BYTES))
    for offset in range(0, batches * BATCH_RECORDS, BATCH_RECORDS):
        sock.sendall(wire.fetch_frame(topic, offset, FETCH_BYTES))
        receive(sock, view)
        code, held, first = struct.unpack_from(">h20xiq", view, 22 + len(topic))
        if code or first != offset or held < BATCH_RECORDS * RECORD_BYTES:
            raise SystemExit(f"a fetch at {offset} got error {code}, and {held} bytes from offset {first}")


def receive(sock: socket.socket, view: memoryview) -> int:
    """Read one response into `view`; returns its size."""
    size, got = int.from_bytes(wire.read_exactly(sock, 4)), 0
    while got < size:
        if not (came := sock.recv_into(view[got:size])):
            raise SystemExit("the broker closed the connection")
        got += came
    return size


def main() -> None:
    parser = client_parser(__doc__)
    parser.add_argument("--megabytes", type=int, required=True)
    options = parser.parse_args()
    host, _, port = options.bootstrap.rpartition(":")
    (leader,) = leaders.of((host, int(port)), options.topic, 1, options.routed)

    batches = options.megabytes * gauge.MB // (BATCH_RECORDS * RECORD_BYTES)
    size = batches * BATCH_RECORDS * RECORD_BYTES
    with wire.connect(leader) as sock:
        figures = timed("produce", options, size, lambda: write(sock, options.topic, batches))
        time.sleep(AGE_S)
        figures |= timed("consume", options, size, lambda: read(sock, options.topic, batches))
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
