"""The clients of the loads: a crowd that repeats one request, and an innocent producer and consumer beside it."""

import socket
import ssl
import time
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from threading import Event, Thread
from typing import Any

from odradek.core.limits import KIB, MIB
from odradek.core.records.build import Record, build
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData

VERSIONS = {ApiKey.PRODUCE: 8, ApiKey.FETCH: 11, ApiKey.JOIN_GROUP: 3, ApiKey.SYNC_GROUP: 3}
TICK_S = 0.05
INNOCENT_TOPIC = "innocent"
INNOCENT_VALUE_BYTES = 49_800
"""With its headers, the request has just under 50 kB."""
WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


def framed(key: ApiKey, request: Any) -> bytes:
    return b"".join(map(bytes, encode_request(key, VERSIONS[key], 1, "load", request)))


def production(topic: str, value_bytes: int, timeout_ms: int = 30_000, transactional_id: str | None = None) -> bytes:
    """Return a Produce with one record for partition 0."""
    producer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    record = Record(0, int(time.time() * 1000), None, bytes(value_bytes))
    batch = bytes(build([record], **(producer if transactional_id else {})))
    data = TopicProduceData(name=topic, partition_data=(PartitionProduceData(index=0, records=batch),))
    request = ProduceRequest(transactional_id=transactional_id, acks=-1, timeout_ms=timeout_ms, topic_data=(data,))
    return framed(ApiKey.PRODUCE, request)


def fetching(topic: str, partitions: int, offset: int, wait_ms: int) -> bytes:
    """Return a Fetch for the first `partitions` partitions of a topic."""
    positions = (FetchPartition(partition=n, fetch_offset=offset, partition_max_bytes=MIB) for n in range(partitions))
    topics = (FetchTopic(topic=topic, partitions=tuple(positions)),)
    return framed(ApiKey.FETCH, FetchRequest(max_wait_ms=wait_ms, min_bytes=1, max_bytes=MIB, topics=topics))


def receive(sock: socket.socket, key: ApiKey) -> Any:
    """Read one response from a blocking socket."""

    def read(size: int) -> bytearray:
        data = bytearray()
        while len(data) < size:
            if not (more := sock.recv(size - len(data))):
                raise ConnectionError("the node has closed the connection")
            data += more
        return data

    return decode_response(key, VERSIONS[key], memoryview(read(int.from_bytes(read(4)))))[1]


class Repeater:
    """One connection of a crowd. It never blocks, and its line saves up nothing while the node does not read."""

    def __init__(self, sock: socket.socket, frame: bytes, begins: float) -> None:
        self.sock = sock
        self.frame = memoryview(frame)
        self.begins = begins
        self.unsent = memoryview(b"")
        self.received = bytearray()
        self.in_flight: deque[float] = deque()
        """When each request without a response began."""
        sock.setblocking(False)

    def send(self, now: float, bytes_max: int, in_flight_max: int) -> None:
        if not self.unsent and len(self.in_flight) < in_flight_max and now >= self.begins:
            self.unsent = self.frame
            self.in_flight.append(now)
        with suppress(*WOULD_BLOCK):
            while self.unsent and bytes_max > 0:
                sent = self.sock.send(self.unsent[: min(bytes_max, 64 * KIB)])
                self.unsent = self.unsent[sent:]
                bytes_max -= sent

    def next_response(self) -> bytes | None:
        with suppress(*WOULD_BLOCK):
            while data := self.sock.recv(256 * KIB):
                self.received += data
            raise ConnectionError
        end = 4 + int.from_bytes(self.received[:4])
        if len(self.received) < end:
            return None
        response = bytes(self.received[4:end])
        del self.received[:end]
        return response


class Crowd:
    """Clients that each repeat one request, on lines of the same speed. They begin within `spread_s`."""

    def __init__(
        self,
        connect: Callable[[], socket.socket],
        frames: list[bytes],
        bytes_per_s: int = 2 * MIB,
        in_flight_max: int = 1,
        spread_s: float = 0,
    ) -> None:
        socks = [connect() for _ in frames]
        begin = time.monotonic()
        self.clients = [
            Repeater(sock, frame, begin + spread_s * number / len(frames))
            for number, (sock, frame) in enumerate(zip(socks, frames, strict=True))
        ]
        self.tick_bytes = int(bytes_per_s * TICK_S)
        self.in_flight_max = in_flight_max
        for sock in socks:  # A deep queue in the sender's kernel would make its line look faster after each wait.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, max(16 * KIB, self.tick_bytes))
        self.durations_s: list[float] = []
        self.produce_errors: Counter[int] = Counter()
        """How many Produce requests have got each error code, including 0."""
        self.closed = 0

    def run(self, seconds: float) -> None:
        """Begin new requests for this long."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self._tick(self.in_flight_max)

    def finish(self, bound_s: float = 60) -> None:
        """Wait for the responses to all requests that have begun, or until `bound_s` have passed."""
        end = time.monotonic() + bound_s
        while any(client.in_flight for client in self.clients) and time.monotonic() < end:
            self._tick(0)

    def ages_s(self) -> list[float]:
        """Return the durations of all requests, and the ages of those that have no response yet."""
        return self.durations_s + [time.monotonic() - began for client in self.clients for began in client.in_flight]

    def _tick(self, in_flight_max: int) -> None:
        now = time.monotonic()
        for client in list(self.clients):
            try:
                client.send(now, self.tick_bytes, in_flight_max)
                while client.in_flight and (response := client.next_response()) is not None:
                    self.durations_s.append(now - client.in_flight.popleft())
                    if int.from_bytes(client.frame[4:6]) == ApiKey.PRODUCE:
                        body = decode_response(ApiKey.PRODUCE, VERSIONS[ApiKey.PRODUCE], memoryview(response))[1]
                        self.produce_errors[body.responses[0].partition_responses[0].error_code] += 1
            except OSError:
                self.clients.remove(client)
                self.closed += 1
        time.sleep(max(0, now + TICK_S - time.monotonic()))


class Innocent(Thread, ABC):
    """A client that sends one request at a time, and gives up when its socket times out."""

    def __init__(self, sock: socket.socket, timeout_s: float) -> None:
        super().__init__()
        self.sock = sock
        self.records = 0
        self.waits_s: list[float] = []
        self.failure: Exception | None = None
        self.stopped = Event()
        sock.settimeout(timeout_s)

    def run(self) -> None:
        while self.failure is None and not self.stopped.wait(TICK_S):
            began = time.monotonic()
            try:
                self.exchange()
            except (OSError, AssertionError) as error:
                self.failure = error
            self.waits_s.append(time.monotonic() - began)

    @abstractmethod
    def exchange(self) -> None:
        """Send one request, and check its response."""


class InnocentProducer(Innocent):
    def exchange(self) -> None:
        """Send a request in two parts, as a network delivers it, so that the node first sees it incomplete."""
        frame = production(INNOCENT_TOPIC, INNOCENT_VALUE_BYTES)
        self.sock.sendall(frame[: 20 * KIB])
        time.sleep(0.002)
        self.sock.sendall(frame[20 * KIB :])
        (result,) = receive(self.sock, ApiKey.PRODUCE).responses[0].partition_responses
        assert (result.error_code, result.base_offset) == (0, self.records)
        self.records += 1


class InnocentConsumer(Innocent):
    def exchange(self) -> None:
        self.sock.sendall(fetching(INNOCENT_TOPIC, 1, self.records, wait_ms=200))
        (result,) = receive(self.sock, ApiKey.FETCH).responses[0].partitions
        assert result.error_code == 0
        self.records += len(result.records or b"") // INNOCENT_VALUE_BYTES
