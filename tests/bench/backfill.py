"""Measures the delay of a live producer beside a consumer that reads old records from a slow disk, and without it.

    python -m tests.bench.backfill
    python -m tests.bench.backfill --tls --durability replicated --release 0.11.0

The producer sends 200 records a second, and a delay lasts from the instant at which a record is due until it is
acknowledged. The consumer runs in another process. It reads its topic again and again, and drops it from the page cache
each time. The command needs root, FUSE and a loop device, and mounts only in a namespace of its own.
"""

import argparse
import os
import signal
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing
from multiprocessing import get_context
from pathlib import Path
from statistics import median, quantiles

from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.io.testing import Broker, held_port
from tests.bench import gauge
from tests.bench.slow_volume import SlowVolume, evict, slow_volume
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus import builds
from tests.long.filesystems.volume import mount_namespace, require_private_namespace
from tests.support.pki import Authority

LIVE_PER_S = 200
OLD_RECORDS = 6400
OLD_VALUE = bytes(16_000)
PATIENCE_S = 120


def backfill(settings: dict[str, str], folder: Path, seconds: float) -> float:
    """Read the old records for at least this long, and return the rate in MB/s."""
    began = time.monotonic()
    records = 0
    options = {"group.id": "unused", "enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 10}
    with closing(Consumer(settings | options)) as consumer:
        while not records or time.monotonic() < began + seconds:
            if records % OLD_RECORDS == 0:
                evict(folder, OLD_RECORDS * len(OLD_VALUE))
                consumer.assign([TopicPartition("old", 0, 0)])
            for message in consumer.consume(64, PATIENCE_S) or [None]:
                if message is None or message.error() or message.offset() != records % OLD_RECORDS:
                    raise RuntimeError(f"the backfill has not got its record {records}")
                records += 1
        return records * len(OLD_VALUE) / gauge.MB / (time.monotonic() - began)


def live_p99_ms(producer: Producer, seconds: float) -> float:
    delays_ms = []
    began = time.monotonic()
    for number in range(int(seconds * LIVE_PER_S)):
        due = began + number / LIVE_PER_S
        time.sleep(max(0, due - time.monotonic()))
        errors = []
        producer.produce("live", bytes(200), on_delivery=lambda error, _, errors=errors: errors.append(error))
        producer.flush(PATIENCE_S)
        if errors != [None]:
            raise SystemExit(f"a live record was not acknowledged: {errors}")
        delays_ms.append(1000 * (time.monotonic() - due))
    return quantiles(delays_ms, n=100, method="inclusive")[98]


def start_broker(stack: ExitStack, volume: SlowVolume, options: argparse.Namespace) -> dict[str, str]:
    """Start a node on the volume, and return the settings of its clients."""
    python = builds.earlier(options.release) if options.release else builds.present()
    authority = Authority(volume.path.parent)
    tls_address = f"127.0.0.1:{stack.enter_context(held_port()).getsockname()[1]}"
    broker = Broker(home=str(volume.path), durability=options.durability, command=(*python, *builds.MAIN, "serve"))
    broker.config.update(authority.settings("node"))
    broker.config["listeners"] = f"PLAINTEXT://127.0.0.1:{broker.port},SSL://{tls_address}"
    stack.enter_context(broker)
    if options.tls:
        return {"bootstrap.servers": tls_address, "security.protocol": "SSL", "ssl.ca.location": authority.file}
    return {"bootstrap.servers": broker.bootstrap_servers}


def measure(options: argparse.Namespace) -> str:
    alone, beside, rates = [], [], []
    with ExitStack() as stack:
        volume = stack.enter_context(slow_volume(1 << 30))
        settings = start_broker(stack, volume, options)
        pool = stack.enter_context(ProcessPoolExecutor(1, get_context("spawn")))
        producer = Producer(settings | {"linger.ms": 0, "batch.size": 16_384})
        for _ in range(OLD_RECORDS):
            producer.produce("old", OLD_VALUE, partition=0)
        live_p99_ms(producer, 1)
        pool.submit(backfill, settings, volume.path, 0).result()
        volume.read_s.value = options.read_ms / 1000
        volume.reads.value = 0
        for _ in range(options.trials):
            alone.append(live_p99_ms(producer, options.seconds))
            reading = pool.submit(backfill, settings, volume.path, options.seconds)
            beside.append(live_p99_ms(producer, options.seconds))
            rates.append(reading.result())
        del producer
    head = ["p99 alone, ms", "p99 beside, ms", "backfill, MB/s", "reads of the disk", "beside / alone"]
    medians = [figure(median(values)) for values in (alone, beside, rates)]
    return markdown([head, [*medians, str(volume.reads.value), ratio_with_range(beside, alone)]])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--read-ms", type=float, default=20, help="the time that each read of the disk takes (20)")
    parser.add_argument("--durability", choices=("sync", "replicated"), default="sync")
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--release", help="measure this earlier release or commit")
    parser.add_argument("--trials", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5, help="of each half of a trial (5)")
    parser.add_argument("--outer-namespace", help=argparse.SUPPRESS)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if options.outer_namespace is None:
        again = [sys.executable, "-m", __spec__.name, *sys.argv[1:], "--outer-namespace", mount_namespace()]
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", *again])
    require_private_namespace(options.outer_namespace)
    print(measure(options))


if __name__ == "__main__":
    main()
