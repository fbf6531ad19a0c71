"""`odradek mirror run` beside a Java consumer that feeds a Java producer, from Apache Kafka into one node.

    python -m tests.bench.mirroring [--mb 1000] [--partitions 4000] [--only rates|wide]

A rate counts the bytes of values, from the first record at the target to the last: the start of a JVM is left out.
Processor time and memory are those of the copying process.  The lag is the time from a producer's send at the source to
a consumer's poll at the target.
"""

import argparse
import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition

from odradek.io.client import Client
from odradek.io.client import TopicPartition as OwnTopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.testing import Broker
from tests.bench import gauge
from tests.support.apache_kafka import ApacheKafka
from tests.support.jvm import compiled, java
from tests.support.mirroring import COMMAND, mirror_command

PARTITIONS = 6
PROBES = 50
REST_S = 5
PATIENCE_S = 300
MIRROR_MAKER_HEAP = ("-Xms256M", "-Xmx2G")


def random_values(rng: Random) -> list[bytes]:
    return [rng.randbytes(1000) for _ in range(5000)]


def json_values(rng: Random) -> list[bytes]:
    def order() -> dict[str, object]:
        items = [{"sku": f"sku-{rng.randrange(9999)}", "count": rng.randrange(9)} for _ in range(3)]
        return {"id": rng.randbytes(8).hex(), "customer": f"c-{rng.randrange(10**6)}", "state": "paid", "items": items}

    return [json.dumps(order()).encode() for _ in range(20_000)]


LOADS = {"1 kB, not compressed": (random_values, "none", 1.0), "200 B of JSON, lz4": (json_values, "lz4", 0.5)}
"""The values, their codec, and their share of `--mb`."""


def fill(servers: str, topic: str, values: list[bytes], codec: str, size: int, partitions: int) -> tuple[int, int]:
    """Returns the number of records and the bytes of their values."""
    with Client(servers, patience_s=PATIENCE_S) as client:
        client.create_topics([topic], partitions=partitions, replicas=1, configs={}).checked()
        offsets_at(client, {OwnTopicPartition(topic, number): LATEST for number in range(partitions)})
    producer = Producer(
        {"bootstrap.servers": servers, "compression.type": codec, "batch.size": 64 << 10, "linger.ms": 50}
    )
    count = written = 0
    while written < size:
        value = values[count % len(values)]
        try:
            producer.produce(topic, value, partition=count % partitions)
            count, written = count + 1, written + len(value)
        except BufferError:
            producer.poll(0.01)
    assert producer.flush(PATIENCE_S) == 0
    return count, written


@contextmanager
def running(command: list[str]) -> Iterator[int]:
    with tempfile.TemporaryFile() as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def arrival(servers: str, topic: str, partitions: int, count: int) -> float:
    """Wait until the topic has so many records.  Returns records per second, from the first that were seen."""
    places = {OwnTopicPartition(topic, number): LATEST for number in range(partitions)}
    first, by = None, time.monotonic() + PATIENCE_S
    with Client(servers, patience_s=PATIENCE_S) as client:
        while topic not in client.metadata().topics:
            assert time.monotonic() < by, "the topic was not created"
            time.sleep(0.02)
        while (there := sum(offsets_at(client, places).values())) < count:
            assert time.monotonic() < by, f"{there} of {count} records arrived"
            if there and first is None:
                first = there, time.monotonic()
            time.sleep(0.02 if partitions < 100 else 0.5)
    return (count - first[0]) / (time.monotonic() - first[1]) if first else float("inf")


def lags_ms(old: str, new: str, topic: str, partitions: int) -> str:
    producer, found = Producer({"bootstrap.servers": old, "linger.ms": 0}), []
    probed = range(0, partitions, max(1, partitions // PARTITIONS))
    with closing(Consumer({"bootstrap.servers": new, "group.id": "probe", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, number, OFFSET_END) for number in probed])
        consumer.poll(2)
        for number in range(PROBES + 1):
            began = time.monotonic()
            producer.produce(topic, b"probe", partition=probed[number % len(probed)])
            assert consumer.poll(PATIENCE_S).value() == b"probe"
            found.append(1000 * (time.monotonic() - began))
            time.sleep(0.05)
    return f"lag at rest: median {statistics.median(found[1:]):.0f} ms, largest {max(found[1:]):.0f} ms"


def mirror(old: str, new: str, topic: str) -> list[str]:
    return [*COMMAND, "run", "--from", old, "-b", new, "--topic", topic]


def rates(old: str, size: int) -> None:
    class_path = compiled(Path(__file__).with_name("Copier.java"))
    for title, (values, codec, share) in LOADS.items():
        count, written = fill(old, codec, values(Random(1)), codec, int(size * share), PARTITIONS)
        results = []
        for side in ("Java", "mirror"):
            with Broker(durability="sync") as broker:
                new = broker.bootstrap_servers
                command = mirror(old, new, codec)
                if side == "Java":
                    command = java(class_path, "Copier", old, new, codec, codec, flags=MIRROR_MAKER_HEAP, quick=False)
                    with Client(new) as client:
                        client.create_topics([codec], partitions=PARTITIONS, replicas=1, configs={}).checked()
                with running(command) as pid:
                    rate = arrival(new, codec, PARTITIONS, count) * written / count / 1e6
                    results.append((rate, gauge.cpu_s(pid) / written * 1e9, gauge.memory_mb(pid, "VmHWM")))
                    of_broker = gauge.cpu_s(broker.pid) / written * 1e9
                    rest = lags_ms(old, new, codec, PARTITIONS) if (side, codec) == ("mirror", "none") else ""
            figures = "{:.0f} MB/s, {:.2f} s of processor for a GB, {:.0f} MB".format(*results[-1])
            print(f"{title}, {side}: {figures}; the target {of_broker:.2f} s for a GB; {rest}", flush=True)
        ratios = [ours / theirs for theirs, ours in zip(*results, strict=True)]
        print("{}, mirror / Java: rate {:.1f}, processor {:.2f}, memory {:.2f}".format(title, *ratios), flush=True)


def wide(old: str, partitions: int) -> None:
    count, _ = fill(old, "wide", random_values(Random(1)), "none", 10_000 * partitions, partitions)
    with Broker(durability="sync") as broker, running(mirror(old, broker.bootstrap_servers, "wide")) as pid:
        new, began = broker.bootstrap_servers, time.monotonic()
        arrival(new, "wide", partitions, count)
        print(f"{partitions} partitions: created and copied in {time.monotonic() - began:.1f} s", flush=True)
        mirror_command("status", "-b", new, "--wait", PATIENCE_S)
        before = gauge.cpu_s(pid), gauge.cpu_s(broker.pid)
        time.sleep(REST_S)
        own, target = (
            100 * (gauge.cpu_s(process_id) - at) / REST_S
            for process_id, at in zip((pid, broker.pid), before, strict=True)
        )
        print(f"at rest: {own:.1f} % of a core, the target {target:.1f} %; {gauge.memory_mb(pid, 'VmHWM'):.0f} MB")
        print(lags_ms(old, new, "wide", partitions))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mb", type=int, default=1000)
    parser.add_argument("--partitions", type=int, default=4000)
    parser.add_argument("--only", choices=("rates", "wide"))
    chosen = parser.parse_args()
    with ApacheKafka(quick=False) as kafka:
        if chosen.only != "wide":
            rates(kafka.bootstrap_servers, chosen.mb * 10**6)
        if chosen.only != "rates":
            wide(kafka.bootstrap_servers, chosen.partitions)


if __name__ == "__main__":
    main()
