"""Producers whose bytes reach a real node interleaved, as they do on a shared link, and the peak of a node's memory."""

import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.limits import KIB, MIB
from odradek.core.records.build import Record, build
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.io.broker.memory import anonymous_bytes
from odradek.io.testing import Broker

PRODUCE_VERSION = 8
TIMEOUT_S = 240
SAMPLE_S = 0.02
TURN_S = 0.05


def memory_of(node: Broker) -> int:
    """Return the anonymous memory of a node together with its worker process."""
    processes = [node.pid]
    with suppress(OSError):
        for children in Path(f"/proc/{node.pid}/task").glob("*/children"):
            processes += map(int, children.read_text().split())
    # A child that has not yet replaced its program shares the memory of the node.
    own, *others = map(anonymous_bytes, processes)
    return own + sum(size for size in others if abs(size - own) > MIB)


@contextmanager
def peak_memory(*nodes: Broker) -> Iterator[dict[Broker, int]]:
    """Yield a table that has the highest memory of each node so far."""
    peaks = dict.fromkeys(nodes, 0)
    done = Event()

    def sample() -> None:
        while not done.wait(SAMPLE_S):
            for node, peak in peaks.items():
                peaks[node] = max(peak, memory_of(node))

    sampler = Thread(target=sample)
    sampler.start()
    try:
        yield peaks
    finally:
        done.set()
        sampler.join()


def create_topic(servers: str, topic: str, settings: dict[str, str] | None = None) -> None:
    """Create a topic with one partition on all brokers, which the first one leads."""
    admin = AdminClient({"bootstrap.servers": servers, "log_level": 0} | (settings or {}))
    assignment = [sorted(admin.list_topics(timeout=TIMEOUT_S).brokers)]
    admin.create_topics([NewTopic(topic, 1, replica_assignment=assignment)])[topic].result(TIMEOUT_S)


def produce_frame(topic: str, value_bytes: int) -> bytes:
    """Return a Produce request for partition 0 with one record, and its length prefix."""
    batch = bytes(build([Record(0, int(time.time() * 1000), None, bytes(value_bytes))]))
    data = TopicProduceData(name=topic, partition_data=(PartitionProduceData(index=0, records=batch),))
    request = ProduceRequest(acks=-1, timeout_ms=TIMEOUT_S * 1000, topic_data=(data,))
    return b"".join(map(bytes, encode_request(ApiKey.PRODUCE, PRODUCE_VERSION, 1, "producer", request)))


def connected(node: Broker, tls: ssl.SSLContext | None = None) -> socket.socket:
    sock = socket.create_connection((node.host, node.port), TIMEOUT_S)
    return sock if tls is None else tls.wrap_socket(sock, server_hostname=node.host)


def send_interleaved(socks: list[socket.socket], data: bytes, slice_bytes: int = 64 * KIB) -> None:
    """Send the same bytes on all connections, a slice on each in turn."""
    unsent = dict.fromkeys(socks, memoryview(data))
    deadline = time.monotonic() + TIMEOUT_S
    for sock in socks:
        sock.setblocking(False)
    while unsent:
        assert time.monotonic() < deadline, f"the node does not read {len(unsent)} connections"
        for sock, rest in unsent.items():
            with suppress(BlockingIOError, ssl.SSLWantWriteError):
                unsent[sock] = rest[sock.send(rest[:slice_bytes]) :]
        unsent = {sock: rest for sock, rest in unsent.items() if rest}
        time.sleep(TURN_S)


def stored_offsets(socks: list[socket.socket], responses: int = 1) -> list[int]:
    """Read this many Produce responses from each connection, and return their offsets in ascending order."""
    offsets = []
    for sock in socks:
        sock.settimeout(TIMEOUT_S)
        with sock.makefile("rb") as stream:
            for _ in range(responses):
                frame = stream.read(int.from_bytes(stream.read(4)))
                assert frame, "the node has closed the connection"
                response = decode_response(ApiKey.PRODUCE, PRODUCE_VERSION, memoryview(frame))[1]
                (result,) = response.responses[0].partition_responses
                assert result.error_code == 0
                offsets.append(result.base_offset)
    return sorted(offsets)
