"""The highest rate of each load on each side, and the broker's processor time for a record.

A run starts the brokers anew, warms them on each load just before its trials, and keeps the median of these trials.

Invariant: the sides take turns while the others are frozen, each trial has a new topic, and a ratio is the median of
the runs' own ratios.
"""

import os
import time
from argparse import Namespace
from collections.abc import Iterator, Mapping
from statistics import median
from typing import NamedTuple

from tests.bench import clients, gauge, sides
from tests.bench.command_line import progress
from tests.bench.native import RECORD_BYTES
from tests.bench.table import figure, markdown, ratio, ratio_with_range, share
from tests.bench.versus.brokers import SIDES, JavaClient, Running, comparisons, compilers_first, give_turn, started
from tests.bench.versus.fairness import WARM_PERCENT, objection

BATCH_BYTES, IN_FLIGHT = 16_384, 5
NATIVE_MB_PER_S = WARM_MB_PER_S = 600
DISK_S = 0.25
WARM_TRIAL_S = 3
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
    "100b": Row("plain", 100, reads=True),
    "compacted": Row("keyed", 200, topic=COMPACTED),
    "compacted-varied": Row("varied", 200, topic=COMPACTED),
    "tls": Row("plain", 1000, reads=True, tls=True),
    "200-partitions": Row("keyed", 200, 200, reads=True),
    "one-by-one": Row("waiting", 200, 1, client={"linger.ms": "0"}, per_sync=1),
    "transactions": Row("transactions", 200, client={"transactional.id": "bench", "linger.ms": "0"}, per_sync=33),
    "librdkafka": Row("native", RECORD_BYTES, 1, per_sync=IN_FLIGHT * 1_000_000 // RECORD_BYTES),
    "pipelined": Row("load", 200, 1, per_sync=64 * 16),
    "lz4": Row("plain", 100, client={"compression.type": "lz4"}),
    "zstd": Row("keyed", 200, client={"compression.type": "zstd"}),
    "large-batches": Row("plain", 1000, client={"batch.size": "500000", "linger.ms": "10"}, per_sync=2500),
}


class Trial(NamedTuple):
    per_s: float
    cpu_us: float
    """The broker's processor time for one record. With the Java client, it is without that of a JVM's compilers."""
    jit_percent: float = 0
    """The share of the broker's processor time that those compilers took."""


Results = dict[str, dict[str, list[Trial]]]
"""For each load and each side, the trials of one run, or the median trial of each run."""


def trial(
    java: JavaClient, broker: Running, side: str, row: Row, seconds: float, replicas: int = 1, measured: bool = True
) -> list[Trial]:
    """Run a load once.  Returns the result of the producer and, if the row reads, that of the consumer.  The page cache
    is warmed first only if the trial is `measured`."""
    with broker.topic(row.partitions, {**row.topic, **SIDES[side].topic_settings}, replicas) as topic:
        if measured and row.kind not in ("waiting", "transactions", "load"):
            warm_memory(seconds)
        if row.kind in ("native", "load"):
            return _without_java(broker, topic, row, seconds)
        where = {"bootstrap.servers": broker.servers, **(broker.secured if row.tls else {})}
        found = []
        for kind, settings in [(row.kind, where | dict(row.client)), ("consume", where)][: 1 + row.reads]:
            cpu_before_s, jit_before_s = broker.cpu_s(), sum(map(gauge.jit_s, broker.pids))
            records, took_s = java.run(kind, topic, settings, seconds, row.size)
            cpu_s, jit_s = broker.cpu_s() - cpu_before_s, sum(map(gauge.jit_s, broker.pids)) - jit_before_s
            found.append(Trial(records / took_s, (cpu_s - jit_s) / records * 1e6, 100 * jit_s / cpu_s))
        return found


def warm_memory(seconds: float) -> None:
    """See `sides.warm`; for a trial of this length."""
    sides.warm(round(min(seconds, 3) * WARM_MB_PER_S))


def _without_java(broker: Running, topic: str, row: Row, seconds: float) -> list[Trial]:
    target = sides.Broker(broker.address, broker.pids[0])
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


def warm(java: JavaClient, brokers: dict[str, Running], row: Row, seconds: float, replicas: int = 1) -> None:
    """A JVM compiles only the code that ran.  So Kafka gets the load until it is warm, or for about so long, in several
    trials, because one is bounded in bytes.  Odradek gets it briefly, to load its modules.  Without Kafka, the other
    brokers share that time, because the client is a JVM too."""
    if not seconds:
        return
    for name in brokers:
        broker = give_turn(brokers, name)
        with compilers_first([*broker.pids, java.process.pid]):
            if name == "kafka":
                end = time.monotonic() + seconds
                while time.monotonic() < end:
                    results = trial(java, broker, "kafka", row, min(WARM_TRIAL_S, seconds), replicas, measured=False)
                    # Only the trials of the Java client know the compilers' share.
                    if 0 < max(result.jit_percent for result in results) < WARM_PERCENT:
                        break
            else:
                own_s = 0.2 if "kafka" in brokers else seconds / len(brokers)
                trial(java, broker, "replicated", row, own_s, replicas, measured=False)


def turns(names: list[str], number: int) -> list[str]:
    """The sides in the order of the trial or run with this number."""
    return names[:: -1 if number % 2 else 1]


def measure_row(
    java: JavaClient, brokers: dict[str, Running], name: str, row: Row, options: Namespace, run: int = 0
) -> Results:
    """Warm the brokers on one load, and return its trials. Its topics have a replica on each node."""
    found: Results = {}
    nodes = len(next(iter(brokers.values())).pids)
    warm(java, brokers, row, options.warm_s, nodes)
    for number in range(options.trials):
        for side in turns(options.sides, run + number):  # The side that comes first has the coldest client.
            results = trial(java, give_turn(brokers, SIDES[side].broker), side, row, options.seconds, nodes)
            for verb, result in zip(("produce", "consume"), results, strict=False):
                found.setdefault(f"{verb} {name}", {}).setdefault(side, []).append(result)
                progress(f"{verb} {name}, {side}: {result.per_s:,.0f} records/s, {figure(result.cpu_us)} µs each")
    return found


def one_run(java: JavaClient, options: Namespace, run: int, rows: dict[str, Row], nodes: int) -> tuple[Results, str]:
    """Start the brokers, and measure these loads.  Returns all trials, and the brokers' memory at the end."""
    found: Results = {}
    with started(options.sides, nodes, quick=options.quick, compiled=options.compiled) as brokers:
        warm(java, brokers, next(iter(rows.values())), options.warm_s, nodes)  # A new JVM needs twice as long.
        for name, row in rows.items():
            found |= measure_row(java, brokers, name, row, options, run)
        return found, ", ".join(f"{name} {gauge.memory_mb(broker.pids[0]):,.0f} MB" for name, broker in brokers.items())


def add_medians(medians: Results, run: Results) -> None:
    """Add the median trial of each load and side of a run to `medians`."""
    for load, by_side in run.items():
        for side, trials in by_side.items():
            medians.setdefault(load, {}).setdefault(side, []).append(Trial(*map(median, zip(*trials, strict=True))))


def measure(java: JavaClient, options: Namespace) -> str:
    """One node of each broker."""
    found: Results = {}
    limits = {f"produce {name}": figure(disk_limit(ROWS[name]) / 1000) for name in options.rows}
    for run in range(options.runs):
        trials, memory = one_run(java, options, run, {name: ROWS[name] for name in options.rows}, 1)
        add_medians(found, trials)
    lines = [table(found, options.sides, limits), "", *summary(found, options.sides)]
    return "\n".join([*lines, f"resident memory at the end: {memory}"])


def summary(found: Results, names: list[str]) -> Iterator[str]:
    """For each comparison, the worst and the median ratio over all loads, if each has one."""
    for name, baseline in comparisons(names):
        if any(objection(baseline, by_side[baseline]) for by_side in found.values()):
            continue
        rates, times = {}, {}
        for load, by_side in found.items():
            pairs = list(zip(by_side[name], by_side[baseline], strict=True))
            rates[load] = median(own.per_s / other.per_s for own, other in pairs)
            times[load] = median(own.cpu_us / other.cpu_us if other.cpu_us else 0 for own, other in pairs)
        slowest, costliest = min(rates, key=rates.get), max(times, key=times.get)
        yield (
            f"{name} / {baseline}: median rate {median(rates.values()):.2f}, "
            f"worst rate {rates[slowest]:.2f} ({slowest}), worst processor time {times[costliest]:.2f} ({costliest})"
        )


def replicated(java: JavaClient, options: Namespace) -> str:
    """Three nodes of each broker: a topic with three replicas beside one with one replica on a single node."""
    found: Results = {}
    row = ROWS["1k"]._replace(reads=False)
    for run in range(options.runs):
        for nodes in (1, 3):
            trials, _ = one_run(java, options, run, {f"1k, replicas: {nodes}": row}, nodes)
            add_medians(found, trials)
    alone, three = (
        {side: [result.cpu_us for result in made] for side, made in each.items()} for each in found.values()
    )
    lines = [table(found, options.sides, {}), "", "processor time with three replicas / with one:"]
    lines += [f"{side} {ratio_with_range(three[side], alone[side])}" for side in options.sides]
    return "\n".join(lines)


def table(found: Results, names: list[str], limits: dict[str, str]) -> str:
    """For each side thousands of records per second, and in brackets the broker's microseconds for a record."""
    pairs = comparisons(names)
    rows = [["load: thousand records/s (µs each)", *names, "disk's limit", *map(" / ".join, pairs)]]
    for load, by_side in found.items():
        middle = [[median(column) for column in zip(*by_side[name], strict=True)] for name in names]
        cells = [f"{figure(per_s / 1000)} ({figure(cpu_us)})" for per_s, cpu_us, _ in middle]
        ratios = [objection(other, by_side[other]) or _ratios(by_side[name], by_side[other]) for name, other in pairs]
        rows.append([load, *cells, limits.get(load, ""), *ratios])
    return markdown(rows)


def _ratios(own: list[Trial], other: list[Trial]) -> str:
    rates = [mine.per_s / theirs.per_s for mine, theirs in zip(own, other, strict=True)]
    times = ratio([result.cpu_us for result in own], [result.cpu_us for result in other])
    return f"{median(rates):.2f}, {min(rates):.2f} to {max(rates):.2f} ({share(times)})"
