"""Tiered storage: producing while uploading, a cold read beside the library alone, and a start with many segments.

    python -m tests.bench.tiering [--only produce,read,start] [--megabytes 512] [--trials 3] [--segments 10000]

The bucket is SeaweedFS on this machine, so its processor time is shown beside the broker's; for `start` it is a
directory.  A producer that is as fast as it can be is measured twice: as a burst, to which uploads yield, and with
uploads that do not yield, as after `remote.storage.upload.yield.ms`.  Read each ratio with the share that was uploaded.
Invariant: a cold read finds no record on the disk.
"""

import argparse
import os
import struct
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from odradek.io.broker.objects.opening import open_store
from odradek.io.broker.objects.store import ObjectStore
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.admin.tiers import remote_logs
from odradek.io.testing import Broker
from tests.bench import clients, gauge, sides, wire
from tests.bench.command_line import listed
from tests.bench.table import Tally
from tests.support import seaweed
from tests.support.waiting import wait_until

MEASURES = ("produce", "read", "start")
FETCH_BYTES = 1 << 20
PATIENCE_S = 900
EARLIEST_LOCAL = -4
READERS = 4
"""Threads of the library alone."""

QUICK = {
    "log.retention.check.interval.ms": "200",
    "log.segment.delete.delay.ms": "0",
    "remote.log.manager.task.interval.ms": "100",
    "remote.storage.upload.interval.ms": "1000",
}
PLAIN = {"segment.bytes": str(32 << 20), "retention.ms": "-1"}
TIERED = {**PLAIN, "remote.storage.enable": "true"}
UPLOADS = {"uploads that yield": {}, "uploads that do not yield": {"remote.storage.upload.yield.ms": "0"}}


class Server(NamedTuple):
    """SeaweedFS."""

    port: int
    pid: int


def measured(broker: Broker) -> sides.Broker:
    return sides.Broker((broker.host, broker.port), broker.pid)


def produced(broker: Broker, topic: str, config: dict[str, str], megabytes: int) -> dict[str, float]:
    sides.create_topics(measured(broker).address, {topic: 1}, config=config)
    words = ("--topic", topic, "--partitions", 1, "--megabytes", megabytes, "--shape", "large")
    return clients.run("produce", measured(broker), *words)


def wait_until_only_remote(broker: Broker, topic: str) -> None:
    with closing(Client(broker.bootstrap_servers)) as client:
        place = TopicPartition(topic, 0)
        end = offsets_at(client, {place: LATEST})
        wait_until(
            lambda: offsets_at(client, {place: EARLIEST_LOCAL}) == end,
            "all records to leave the disk",
            bound_s=PATIENCE_S,
        )


def produce(server: Server, options: argparse.Namespace, tally: Tally) -> None:
    kinds = ["no uploads", *UPLOADS]
    for trial in range(options.trials):
        order = kinds[trial % len(kinds) :] + kinds[: trial % len(kinds)]
        rates = {kind: produce_once(server, kind, options.megabytes, tally) for kind in order}
        for kind in UPLOADS:
            tally.add(f"tiered storage: produce rate, {kind}", "of usual", rates[kind] / rates["no uploads"])


def produce_once(server: Server, kind: str, megabytes: int, tally: Tally) -> float:
    """The processor times are those until all is uploaded."""
    settings = seaweed.settings(server.port, f"produce/{time.time_ns()}")
    with Broker(config=settings | QUICK | UPLOADS.get(kind, {})) as broker, Client(broker.bootstrap_servers) as client:
        spent = processor_times(broker, server, megabytes)
        figures = produced(broker, "t", TIERED if kind in UPLOADS else PLAIN, megabytes)
        tally.add(f"{kind}: producer", "MB/s", figures["mb_s"])
        if kind in UPLOADS:
            share = sum(size for _, size in parts_in(open_store(settings, 60_000))) / megabytes / gauge.MB
            tally.add(f"{kind}: uploaded when the producer ended", "of all", share)
            wait_until(
                lambda: sum(remote_log.end for remote_log in remote_logs(client).values()) == figures["records"],
                "uploads",
                bound_s=PATIENCE_S,
            )
        spent(kind, tally)
        return figures["mb_s"]


def processor_times(broker: Broker, server: Server, megabytes: int) -> Callable[[str, Tally], None]:
    """Returns a function that notes what both have spent since."""
    before = {"broker": (broker.pid, gauge.cpu_s(broker.pid)), "SeaweedFS": (server.pid, gauge.cpu_s(server.pid))}

    def spent(name: str, tally: Tally) -> None:
        for who, (pid, cpu_s) in before.items():
            tally.add(f"{name}: processor time of {who}", "s/GB", (gauge.cpu_s(pid) - cpu_s) * 1000 / megabytes)

    return spent


def read(server: Server, options: argparse.Namespace, tally: Tally) -> None:
    """The topic `local` has the same records on the disk: it shows what a reader can take."""
    settings = seaweed.settings(server.port, "read")
    with Broker(config=settings | QUICK) as broker:
        records = int(produced(broker, "cold", TIERED | {"local.retention.ms": "1"}, options.megabytes)["records"])
        produced(broker, "local", PLAIN, options.megabytes)
        wait_until_only_remote(broker, "cold")
        for _ in range(options.trials):
            for reader, rate_of in (("librdkafka", consumed), ("a bare socket", fetched)):
                broker.restart()  # Its cache begins empty.
                local, alone = rate_of(broker, "local", records), library_alone(settings)
                spent = processor_times(broker, server, options.megabytes)
                cold = rate_of(broker, "cold", records)
                spent(f"cold read by {reader}", tally)
                tally.add(f"obstore alone, {READERS} threads", "MB/s", alone)
                tally.add(f"local read by {reader}", "MB/s", local)
                tally.add(f"cold read by {reader}", "MB/s", cold)
                tally.add(f"tiered storage: cold read by {reader}", "of obstore alone", cold / alone)
                tally.add(f"tiered storage: cold / local read by {reader}", "ratio", cold / local)


def consumed(broker: Broker, topic: str, records: int) -> float:
    """The MB/s of a consumer in Python, which makes an object of each record."""
    return clients.run("consume", measured(broker), "--topic", topic, "--partitions", 1, "--records", records)["mb_s"]


def fetched(broker: Broker, topic: str, records: int) -> float:
    """The MB/s of a reader that throws the batches away, as the library alone does."""
    view, offset, size = memoryview(bytearray(2 * FETCH_BYTES)), 0, 0
    with wire.connect((broker.host, broker.port)) as sock:
        began = time.perf_counter()
        while offset < records:
            sock.sendall(wire.fetch_frame(topic, offset, FETCH_BYTES, wait_ms=500))
            end, at = wire.receive(sock, view), 48 + len(topic)
            code, held = struct.unpack_from(">h20xi", view, at - 26)
            if code or time.perf_counter() - began > PATIENCE_S:
                raise SystemExit(f"a fetch at {offset} got error {code}, and {held} bytes")
            size += held
            while at < end:
                base, length, last = struct.unpack_from(">qi11xi", view, at)
                offset, at = base + last + 1, at + 12 + length
        return size / (time.perf_counter() - began) / gauge.MB


def parts_in(store: ObjectStore) -> list[tuple[str, int]]:
    """Name and size of the objects with records."""
    found = (
        stored_object for folder in store.folders() for stored_object in store.listing(f"{folder}/logs", "", 1 << 30)
    )
    return [stored_object for stored_object in found if stored_object[0].endswith(".log")]


def library_alone(settings: dict[str, str]) -> float:
    """The MB/s at which the same objects are read whole, and thrown away."""
    store = open_store(settings, 60_000)
    parts = parts_in(store)
    began = time.perf_counter()
    with ThreadPoolExecutor(READERS) as threads:
        size = sum(threads.map(lambda part: len(store.get(part[0], 0, part[1])), parts))
    return size / (time.perf_counter() - began) / gauge.MB


def start(options: argparse.Namespace, tally: Tally) -> None:
    """Each record is a segment."""
    figures = {}
    for count in (100, options.segments):
        with sides.scratch() as home, Broker(config={"remote.storage.url": f"file://{Path(home)}", **QUICK}) as broker:
            topic = TIERED | {"internal.segment.bytes": "1024", "local.retention.ms": "1"}
            sides.create_topics(measured(broker).address, {"t": 1}, config=topic)
            producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "batch.num.messages": 1})
            for _ in range(count):
                producer.produce("t", bytes(600))
            producer.flush(PATIENCE_S)
            del producer
            wait_until_only_remote(broker, "t")
            figures[count] = [restarted(broker, count) for _ in range(options.trials)]
    for few, many in zip(figures[100], figures[options.segments], strict=True):
        for (name, unit), first_value, other in zip(
            (("start-up", "s of processor"), ("memory", "MB")), few, many, strict=True
        ):
            tally.add(f"{name} with 100 remote segments", unit, first_value)
            tally.add(f"{name} with {options.segments:,} remote segments", unit, other)
            tally.add(f"tiered storage: {name}, many segments / few", "ratio", other / first_value)


def restarted(broker: Broker, segments: int) -> tuple[float, float]:
    """The processor time until the node is ready, and its memory after it has served the first record."""
    broker.restart()
    cpu_s = gauge.cpu_s(broker.pid)
    clients.run("consume", measured(broker), "--topic", "t", "--partitions", 1, "--records", 100, "--record-bytes", 600)
    with closing(Client(broker.bootstrap_servers)) as client:
        if [remote_log.segments for remote_log in remote_logs(client).values()] != [segments]:
            raise SystemExit(f"not {segments} segments: {remote_logs(client)}")
    return cpu_s, gauge.memory_mb(broker.pid)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", type=listed(MEASURES), default=MEASURES, help=",".join(MEASURES))
    parser.add_argument("--megabytes", type=int, default=512, help="in a trial (512)")
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--segments", type=int, default=10_000, help="to compare with 100 (10000)")
    options, tally = parser.parse_args(), Tally()
    with ExitStack() as stack:
        if measures := [step for step in (produce, read) if step.__name__ in options.only]:
            port = stack.enter_context(seaweed.seaweed())
            (pid,) = gauge.family(os.getpid())[1:]
            for measure in measures:
                measure(Server(port, pid), options, tally)
    if "start" in options.only:
        start(options, tally)
    print(tally.show())


if __name__ == "__main__":
    os.environ["ODRADEK_PLAIN_START"] = "1"  # A forked node would distort the figures of time and memory.
    main()
