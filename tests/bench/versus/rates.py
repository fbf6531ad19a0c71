"""The highest rate of each load on each side, and the broker's processor time for a record.

Invariant: the sides take turns, each trial has a new topic, and a ratio is the median of the trials' own ratios.
"""

import os
import tempfile
import time
from argparse import Namespace
from collections.abc import Mapping
from statistics import median
from typing import NamedTuple

from tests.bench import clients, gauge, sides
from tests.bench.plan import progress
from tests.bench.stream import RECORD_BYTES
from tests.bench.table import figure, markdown, ratio, share
from tests.bench.versus.brokers import SIDES, JavaClient, Running, started

BATCH_BYTES, IN_FLIGHT = 16_384, 5
NATIVE_MB_PER_S = WARM_MB_PER_S = 600
DISK_S = 0.25
COMPACTED = {"cleanup.policy": "compact"}


class Row(NamedTuple):
    """`kind` is one of `Load.java`, or a client module of the bench.  `per_sync`: how many records can share one sync,
    if not those of five batches."""

    kind: str
    size: int
    partitions: int = 6
    reads: bool = False
    tls: bool = False
    client: Mapping[str, str] = {}
    topic: Mapping[str, str] = {}
    per_sync: int = 0


ROWS = {
    "1k": Row("plain", 1000, reads=True),
    "100b": Row("plain", 100),
    "compacted": Row("keyed", 200, topic=COMPACTED),
    "compacted-varied": Row("varied", 200, topic=COMPACTED),
    "tls": Row("plain", 1000, tls=True),
    "200-partitions": Row("keyed", 200, 200, reads=True),
    "one-by-one": Row("waiting", 200, 1, client={"linger.ms": "0"}, per_sync=1),
    "transactions": Row("transactions", 200, client={"transactional.id": "bench", "linger.ms": "0"}, per_sync=33),
    "librdkafka": Row("native", RECORD_BYTES, 1, per_sync=IN_FLIGHT * 1_000_000 // RECORD_BYTES),
    "pipelined": Row("load", 200, 1, per_sync=64 * 16),
    "lz4": Row("plain", 100, client={"compression.type": "lz4"}),
    "zstd": Row("keyed", 200, client={"compression.type": "zstd"}),
    "large-batches": Row("plain", 1000, client={"batch.size": "500000", "linger.ms": "10"}, per_sync=2500),
}
USUAL = list(ROWS)[:10]


class Trial(NamedTuple):
    per_s: float
    cpu_us: float


def trial(java: JavaClient, broker: Running, side: str, row: Row, seconds: float, replicas: int = 1) -> list[Trial]:
    """That of the producer and, if the row has one, that of the consumer."""
    with broker.topic(row.partitions, {**row.topic, **SIDES[side].topic_settings}, replicas) as topic:
        if row.kind not in ("waiting", "transactions", "load"):
            warm_memory(seconds)
        if row.kind in ("native", "load"):
            return _without_java(broker, topic, row, seconds)
        where = {"bootstrap.servers": broker.servers, **(broker.secured if row.tls else {})}
        found = []
        for kind, settings in [(row.kind, where | dict(row.client)), ("consume", where)][: 1 + row.reads]:
            before = broker.cpu_s()
            records, took_s = java.run(kind, topic, settings, seconds, row.size)
            found.append(Trial(records / took_s, (broker.cpu_s() - before) / records * 1e6))
        return found


def warm_memory(seconds: float) -> None:
    """See `sides.warm`; for a trial of this length."""
    sides.warm(sides.Place(tempfile.gettempdir(), round(min(seconds, 3) * WARM_MB_PER_S), ()))


def _without_java(broker: Running, topic: str, row: Row, seconds: float) -> list[Trial]:
    target = sides.Broker(broker.address, broker.pids[0], 0.0)
    if row.kind == "load":
        load = ("--connections", 64, "--in-flight", 16, "--seconds", seconds / 2, "--record-bytes", row.size)
        found = clients.run("load", target, "--topic", topic, *load)
        return [Trial(found["per_s"], found["broker_us"])]
    found = clients.run("native", target, "--topic", topic, "--megabytes", round(seconds * NATIVE_MB_PER_S))
    return [
        Trial(found[f"{name}_mb_s"] * gauge.MB / row.size, found[f"{name}_cpu_s_gb"] * row.size / 1000)
        for name in ("produce", "consume")
    ]


def disk_limit(row: Row) -> float:
    """Records per second for a program that does nothing but append those of one sync to a file, and sync it."""
    records = row.per_sync or IN_FLIGHT * BATCH_BYTES // row.size
    data, syncs = bytes(records * row.size), 0
    with sides.scratch() as home, open(home / "file", "wb", buffering=0) as file:
        began = time.perf_counter()
        while time.perf_counter() < began + DISK_S:
            file.write(data)
            os.fdatasync(file.fileno())
            syncs += 1
        return syncs * records / (time.perf_counter() - began)


def warm(java: JavaClient, brokers: dict[str, Running], rows: list[Row], seconds: float, replicas: int = 1) -> None:
    """A JVM compiles only the code that ran.  So Kafka gets every load, for about so long together; Odradek gets each
    briefly, to load its modules."""
    for row in rows if seconds else ():
        for name, broker in brokers.items():
            side, each = ("kafka", seconds / len(rows)) if name == "kafka" else ("replicated", 0.2)
            trial(java, broker, side, row, each if row.kind != "native" else min(each, 1), replicas)


def turns(names: list[str], number: int) -> list[str]:
    """The sides of a trial.  `kafka-flush` is far from all others, and slow: it has only the first."""
    return [name for name in names if name != "kafka-flush" or not number][:: -1 if number % 2 else 1]


def measure(java: JavaClient, options: Namespace) -> str:
    """One node of each broker."""
    found: dict[str, dict[str, list[Trial]]] = {}
    limits = {f"produce {name}": figure(disk_limit(ROWS[name]) / 1000) for name in options.rows}
    with started(options.sides, quick=options.quick) as brokers:
        warm(java, brokers, [ROWS[name] for name in options.rows], options.warm_s)
        for number in range(options.trials):
            for name in options.rows:
                for side in turns(options.sides, number):
                    made = trial(java, brokers[SIDES[side].broker], side, ROWS[name], options.seconds)
                    for verb, one in zip(("produce", "consume"), made, strict=False):
                        found.setdefault(f"{verb} {name}", {}).setdefault(side, []).append(one)
            progress(f"rates: trial {number + 1}/{options.trials}")
        memory = [f"{name} {gauge.memory_mb(one.pids[0]):,.0f} MB" for name, one in brokers.items()]
    return f"{table(found, options.sides, limits)}\n\nresident memory at the end: {', '.join(memory)}"


def replicated(java: JavaClient, options: Namespace) -> str:
    """Three nodes of each broker: a topic with three replicas beside one with one replica on a single node."""
    found: dict[str, dict[str, list[Trial]]] = {}
    row = ROWS["1k"]._replace(reads=False)
    for nodes in (1, 3):
        with started(options.sides, nodes, quick=options.quick) as brokers:
            warm(java, brokers, [row], options.warm_s / 2, nodes)
            for number in range(options.trials):
                for side in turns(options.sides, number):
                    (one,) = trial(java, brokers[SIDES[side].broker], side, row, 2 * options.seconds, nodes)
                    found.setdefault(f"produce 1k, replicas: {nodes}", {}).setdefault(side, []).append(one)
    alone, three = ({side: [one.cpu_us for one in made] for side, made in each.items()} for each in found.values())
    factors = ", ".join(f"{side} {share(ratio(three[side], alone[side]))}" for side in options.sides)
    return f"{table(found, options.sides, {})}\n\nprocessor time with three replicas / with one: {factors}"


def table(found: dict[str, dict[str, list[Trial]]], names: list[str], limits: dict[str, str]) -> str:
    """For each side thousands of records per second, and in brackets the broker's microseconds for a record."""
    ours = [name for name in names if SIDES[name].broker == "odradek" and "kafka" in names]
    rows = [["load: thousand records/s (µs each)", *names, "disk's limit", *(f"{name} / kafka" for name in ours)]]
    for load, by_side in found.items():
        middle = [[median(column) for column in zip(*by_side[name], strict=True)] for name in names]
        cells = [f"{figure(per_s / 1000)} ({figure(cpu_us)})" for per_s, cpu_us in middle]
        rows.append([load, *cells, limits.get(load, ""), *(_ratios(by_side[name], by_side["kafka"]) for name in ours)])
    return markdown(rows)


def _ratios(own: list[Trial], other: list[Trial]) -> str:
    rates = [mine.per_s / theirs.per_s for mine, theirs in zip(own, other, strict=True)]
    times = ratio([one.cpu_us for one in own], [one.cpu_us for one in other])
    return f"{median(rates):.2f}, {min(rates):.2f} to {max(rates):.2f} ({share(times)})"
