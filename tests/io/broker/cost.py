"""This program counts what one small Produce request costs in Python calls and bytecodes, function by function.

It runs the real hub and node with clients on the same thread, so that nothing runs but what is counted. It measures no
time. The counts do not depend on how fast or busy the machine is.

    python tests/io/broker/cost.py 64      the list, for a round with one request of each of 64 clients
    python tests/io/broker/cost.py 4 16    the same for 4 clients that have 16 requests in flight each
    python tests/io/broker/cost.py 1 2 6   for one batch of an idempotent producer with 2 requests for 6 partitions
"""

import select
import socket
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from itertools import count, islice, repeat
from random import Random
from types import FrameType
from typing import Any, NamedTuple
from unittest.mock import patch

from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import new_identity
from odradek.core.events import Started
from odradek.core.limits import Limits
from odradek.core.node import Node
from odradek.core.records.build import Record, build
from odradek.core.wire.frames import encode_request
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.io.base.binding import bind
from odradek.io.broker.driver import Hub

ROUNDS = 8
WARM_UP_REQUESTS = 512
"""A node measures the duration of most of its first requests, and of few later ones.  Its clock selects them."""
SHOWN = 60
PRODUCE, CREATE_TOPICS = 0, 19

Place = tuple[str, str]
"""A file and a function in it."""


class Cost(NamedTuple):
    """Of one request, on average; by function."""

    calls: dict[Place, float]
    bytecodes: dict[Place, float]


def frame(key: int, version: int, body: Any) -> bytes:
    return b"".join(encode_request(key, version, 1, "cost", body))  # type: ignore[arg-type]


def small_produce() -> bytes:
    batch = bytes(build([Record(0, 1_700_000_000_000, None, bytes(200))]))
    part = PartitionProduceData(index=0, records=batch)
    return frame(
        PRODUCE,
        7,
        ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=(TopicProduceData(name="t", partition_data=(part,)),)),
    )


def wide_produces(partitions: int, topic_id: bytes) -> Iterator[bytes]:
    """As the Java client sends them under load: a batch of 16 kB for each partition."""
    records = [Record(number, 1_700_000_000_000, None, bytes(1000)) for number in range(16)]
    for sequence in count(0, len(records)):
        batch = bytes(build(records, producer_id=1, producer_epoch=0, base_sequence=sequence))
        parts = tuple(PartitionProduceData(index=index, records=batch) for index in range(partitions))
        topic = TopicProduceData(topic_id=topic_id, partition_data=parts)
        yield frame(PRODUCE, 13, ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=(topic,)))


class Counting:
    """Counts what runs while it is `on`, whatever it is but the code of this file."""

    def __init__(self) -> None:
        self.calls: Counter[Place] = Counter()
        self.bytecodes: Counter[Place] = Counter()

    def trace(self, at: FrameType, event: str, _: Any) -> Any:
        code = at.f_code
        if code.co_filename == __file__:
            return None
        place = (code.co_filename.rpartition("/odradek/")[2], code.co_qualname)
        if event == "call":
            self.calls[place] += 1
            at.f_trace_opcodes, at.f_trace_lines = True, False
        elif event == "opcode":
            self.bytecodes[place] += 1
        return self.trace


class Bench:
    """A hub in this thread, with clients that take their turns."""

    def __init__(self, directory: str, clients: int, partitions: int = 1, **settings: str) -> None:
        config = parse_broker({"durability": "replicated", **settings})
        node = Node(config, Limits(), Random(1), new_identity(Random(2)))
        self.hub = Hub(node, directory, Limits(), tell=lambda *_, **__: None, on_ready=lambda: None)
        listener = bind("127.0.0.1", 0)
        self.hub.listen(listener)
        self.hub._round([], Started())
        while not self.hub.ready:
            self.turn()
        self.socks = [socket.create_connection(listener.getsockname()) for _ in range(clients)]
        topic = CreatableTopic(name="t", num_partitions=partitions, replication_factor=1)
        self.socks[0].sendall(frame(CREATE_TOPICS, 7, CreateTopicsRequest(topics=(topic,), timeout_ms=30_000)))
        self.hear(self.socks[0])

    def turn(self) -> None:
        """Whatever is ready, or becomes so soon, or else is due."""
        self.hub.disk.hand_over()
        ready = self.hub.net.poller.poll(0.01)
        if ready:
            self.hub._round(ready)
        else:
            self.hub._expire()

    def hear(self, sock: socket.socket, answers: int = 1) -> None:
        """Go on until this client has so many answers."""
        data = b""
        while answers:
            while not select.select([sock], [], [], 0)[0]:
                self.turn()
            data += sock.recv(1 << 16)
            while len(data) >= 4 and len(data) >= (end := 4 + int.from_bytes(data[:4], "big")):
                data = data[end:]
                answers -= 1

    def requests(self, frames: list[bytes]) -> None:
        """These of each client, taken up in one round."""
        for sock in self.socks:
            sock.sendall(b"".join(frames))
        for sock in self.socks:
            self.hear(sock, len(frames))

    def close(self) -> None:
        for sock in self.socks:
            sock.close()
        self.hub.net.close()
        self.hub.disk.close()


def measured(clients: int, in_flight: int = 1, partitions: int = 0, **settings: str) -> Cost:
    """The cost of one batch when so many clients have `in_flight` requests in the same round: small ones, or those of
    `wide_produces`."""
    counting = Counting()
    with tempfile.TemporaryDirectory() as directory:
        bench = Bench(directory, clients, partitions or 1, **settings)
        topic_id = bench.hub.node.broker.topics["t"].id
        frames = wide_produces(partitions, topic_id) if partitions else repeat(small_produce())
        warm_up_rounds = ROUNDS if partitions else max(ROUNDS, WARM_UP_REQUESTS // (clients * in_flight))
        rounds = [list(islice(frames, in_flight)) for _ in range(warm_up_rounds + ROUNDS)]
        # Each reading advances the clock by a microsecond, so that a busy machine makes no more timers expire.
        # The wall clock keeps step, or the node would spend calls on a clock that jumps.
        ticks = count(time.monotonic_ns(), 1000)
        wall_offset_ns = time.time_ns() - time.monotonic_ns()
        wall_ticks = map(wall_offset_ns.__add__, ticks)
        with patch("time.monotonic_ns", ticks.__next__), patch("time.time_ns", wall_ticks.__next__):
            for requests in rounds[:-ROUNDS]:
                bench.requests(requests)
            sys.settrace(counting.trace)
            try:
                for requests in rounds[-ROUNDS:]:
                    bench.requests(requests)
            finally:
                sys.settrace(None)
                bench.close()
    batches = clients * in_flight * ROUNDS * (partitions or 1)
    calls, bytecodes = (
        {place: number / batches for place, number in counter.items()}
        for counter in (counting.calls, counting.bytecodes)
    )
    return Cost(calls, bytecodes)


def main() -> None:
    cost = measured(*map(int, sys.argv[1:4] or [1]))
    print(f"{'bytecodes':>9} {'calls':>6}")
    print(f"{sum(cost.bytecodes.values()):9.0f} {sum(cost.calls.values()):6.1f}  in all")
    for place, number in sorted(cost.bytecodes.items(), key=lambda item: -item[1])[:SHOWN]:
        print(f"{number:9.1f} {cost.calls.get(place, 0):6.1f}  {' '.join(place)}")


if __name__ == "__main__":
    main()
