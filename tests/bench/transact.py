"""This program runs producers that each begin, write and commit one transaction after the other.

It sends the oldest versions of the requests, which librdkafka sends too, and does not use the broker's codec.
Invariant: any error code ends the run, and so does a log that lacks an acknowledged record.
"""

import argparse
import json
import selectors
import struct
import time
from collections.abc import Generator

import crc32c

from tests.bench import gauge, wire

FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_PARTITIONS, END_TXN = 10, 22, 24, 26
NOT_YET = (14, 15, 16)
TRANSACTIONAL = 0x10
NULL = b"\xff\xff"
TOPIC = "bench"


class Producer:
    """Writes to one partition.  `name` is its transactional id on the wire; without one it is only idempotent."""

    def __init__(self, address: tuple[str, int], partition: int, options: argparse.Namespace) -> None:
        self.sock, self.options = wire.connect(address), options
        self.name = NULL if options.plain else wire.text(f"bench-{partition}")
        self.place = struct.pack(">i", 1) + wire.text(TOPIC) + struct.pack(">ii", 1, partition)
        value = wire.varint(-1) + wire.varint(options.record_bytes) + bytes(options.record_bytes + 1)
        inner = [b"\0\0" + wire.varint(delta) + value for delta in range(options.records)]
        self.records = b"".join(wire.varint(len(one)) + one for one in inner)
        self.sequence = 0
        self.pair = self._init()

    def _init(self) -> bytes:
        for _ in range(500):
            wire.ask(self.sock, wire.framed(FIND_COORDINATOR, 1, wire.text("bench") + b"\1"))
            answer = wire.ask(self.sock, wire.framed(INIT_PRODUCER_ID, 0, self.name + struct.pack(">i", 60_000)))
            if int.from_bytes(answer[8:10]) not in NOT_YET:
                break
            time.sleep(0.01)
        assert answer[8:10] == b"\0\0", answer
        return answer[10:20]

    def _produce_frame(self) -> bytes:
        count, now = self.options.records, int(time.time() * 1000)
        attributes = 0 if self.options.plain else TRANSACTIONAL
        head = struct.pack(">hiqq10sii", attributes, count - 1, now, now, self.pair, self.sequence, count)
        self.sequence += count
        size = wire.BATCH_HEADER_BYTES + len(self.records)
        front = struct.pack(">iqiibI", size, 0, size - 12, -1, 2, crc32c.crc32c(self.records, crc32c.crc32c(head)))
        parts = (self.name, struct.pack(">hi", wire.ACKS_ALL, 30_000), self.place, front, head, self.records)
        return wire.framed(wire.PRODUCE, 7, b"".join(parts))

    def requests(self, until: float, took: list[float]) -> Generator[bytes, bytes, None]:
        """Yields frames and takes their answers.  The seconds of each transaction go into `took`."""
        add = wire.framed(ADD_PARTITIONS, 0, self.name + self.pair + self.place)
        commit = wire.framed(END_TXN, 0, self.name + self.pair + b"\1")
        while (began := time.perf_counter()) < until or not self.sequence:
            assert self.options.plain or (yield add)[-2:] == b"\0\0"
            for _ in range(self.options.batches):
                assert wire.produce_error((yield self._produce_frame())) == 0
            assert self.options.plain or (yield commit)[-2:] == b"\0\0"
            took.append(time.perf_counter() - began)
            if self.options.pause_ms:
                time.sleep(self.options.pause_ms / 1000)


def run(producers: list[Producer], seconds: float) -> list[float]:
    took: list[float] = []
    until = time.perf_counter() + seconds
    with selectors.DefaultSelector() as waiting:
        for producer in producers:
            requests = producer.requests(until, took)
            producer.sock.sendall(next(requests))
            waiting.register(producer.sock, selectors.EVENT_READ, (producer.sock, requests))
        while waiting.get_map():
            ready = waiting.select(30)
            assert ready, "no answer in 30 s"
            for key, _ in ready:
                sock, requests = key.data
                answer = sock.recv(4096)
                assert len(answer) == 4 + int.from_bytes(answer[:4]), "answers are small, and arrive whole"
                try:
                    sock.sendall(requests.send(answer[4:]))
                except StopIteration:
                    waiting.unregister(sock)
    return took


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--plain", action="store_true", help="the same batches without transactions")
    parser.add_argument("--seconds", type=float, default=1.0)
    for name, default in {
        "pid": 0,
        "producers": 1,
        "records": 1,
        "record-bytes": 200,
        "batches": 1,
        "pause-ms": 0,
    }.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    host, _, port = options.bootstrap.rpartition(":")
    address = (host, int(port))
    producers = [Producer(address, partition, options) for partition in range(options.producers)]

    before, began, spent = (
        wire.log_end(address, TOPIC, len(producers)),
        time.perf_counter(),
        gauge.cpu_s(options.pid),
    )
    took = sorted(run(producers, options.seconds))
    seconds, spent = time.perf_counter() - began, gauge.cpu_s(options.pid) - spent
    markers = 0 if options.plain else len(took)
    assert wire.log_end(address, TOPIC, len(producers)) - before == sum(one.sequence for one in producers) + markers

    figures = {f"p{share}_ms": 1000 * took[len(took) * share // 100] for share in (50, 99)}
    print(json.dumps({"rate": len(took) / seconds, "cpu_us": 1e6 * spent / len(took), **figures}))


if __name__ == "__main__":
    main()
