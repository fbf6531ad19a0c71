"""`sim service` tests a service without a scenario. It checks only the promises that need no assertion.

The scenario that it runs is `scenario` below. A user who needs more can start from that function.
"""

import argparse
import os
import shlex
import sys
import warnings
from functools import partial
from pathlib import Path
from typing import NamedTuple

from odradek.sim.testing.faults import kinds_named
from odradek.sim.testing.services import program_of
from odradek.sim.testing.simulation import ScenarioFailed, Seeds, simulate
from odradek.sim.testing.world import Input, World

FAILED = 2
NUMBER = b"{n}"
"""In a sample record this stands for a running number."""


class ServiceTest(NamedTuple):
    """This is what the command line says about the service."""

    entry_point: str
    topic: str
    group: str
    records: list[Input]
    partitions: int
    instances: int
    outputs: list[str]
    """The topics that the service writes."""
    exactly_once: bool
    environment: dict[str, str]
    cluster_addresses: list[str]
    postgres_url: str | None
    schema: str
    """SQL that prepares the database."""


async def scenario(test: ServiceTest, world: World) -> None:
    """Produce the input records, start the instances of the user's service, and check that its group consumes all input
    and loses no record. With `test.exactly_once`, also check that no output appears twice."""
    world.expose_cluster(*test.cluster_addresses)
    if test.postgres_url is not None:
        database = world.postgres(test.postgres_url)
        if test.schema:
            await database.query(test.schema)
    for topic in (test.topic, *test.outputs):
        await world.create_topic(topic, test.partitions)
    world.produce(test.topic, test.records)
    for _ in range(test.instances):
        world.spawn(test.entry_point, env=test.environment)
    await world.settled(test.group, [test.topic])
    await world.nothing_lost(*test.outputs)
    for topic in test.outputs if test.exactly_once else ():
        await world.nothing_twice(topic)


def run(options: argparse.Namespace) -> int:
    """Run the command, and return its exit code. Raises ValueError for options that cannot work."""
    test = _test_of(options)
    seeds = Seeds(options.seed or range(options.seeds))
    seeds.repeat = shlex.join(_without_seeds(options.words)) + " --seed"
    with warnings.catch_warnings():
        warnings.showwarning = lambda message, *details: print(f"warning: {message}", file=sys.stderr)
        try:
            runs = simulate(
                partial(scenario, test),
                seeds,
                faults=options.faults,
                seconds=options.seconds,
                nodes=options.nodes,
                shrink=options.shrink,
            )
        except ScenarioFailed as failure:
            print(failure)
            return FAILED
    promises = ["no partition stalls", "nothing skipped", "no proven loss", *["nothing twice"] * test.exactly_once]
    print(f"{len(runs)} seeds passed, with {sum(len(run.faults) for run in runs)} faults: {', '.join(promises)}")
    return 0


def _test_of(options: argparse.Namespace) -> ServiceTest:
    program_of(options.entry_point, ())
    kinds_named(options.faults)
    if options.exactly_once and not options.output:
        raise ValueError("--exactly-once checks the topics of --output: name one")
    if options.schema and not options.postgres:
        raise ValueError("--schema prepares the database of --postgres: give its URL")
    for setting in options.env:
        if "=" not in setting[1:]:
            raise ValueError(f"--env takes NAME=VALUE, not {setting!r}")
    records = _records(options.records, options.count, options.key_separator)
    if options.exactly_once and len(set(records)) < len(records):
        raise ValueError(f"--exactly-once needs records that differ: put {NUMBER.decode()} into the samples")
    return ServiceTest(
        entry_point=options.entry_point,
        topic=options.topic,
        group=options.group,
        records=records,
        partitions=options.partitions,
        instances=options.instances,
        outputs=options.output,
        exactly_once=options.exactly_once,
        environment=dict(setting.split("=", 1) for setting in options.env),
        cluster_addresses=options.cluster_address,
        postgres_url=options.postgres,
        schema=_read(options.schema).decode("utf-8-sig") if options.schema else "",
    )


def _records(path: str, count: int | None, key_separator: str | None) -> list[Input]:
    """Return `count` records from the lines of a file. By default, samples with a running number make 200 records, and
    others are written once each."""
    samples = [line for line in _read(path).removeprefix(b"\xef\xbb\xbf").splitlines() if line.strip()]
    if not samples:
        raise ValueError(f"{path} has no record: put one on each line")
    count = count or max(len(samples), 200 * any(NUMBER in sample for sample in samples))
    lines = [samples[number % len(samples)].replace(NUMBER, b"%d" % number) for number in range(count)]
    if key_separator is None:
        return list(lines)
    records: list[Input] = []
    for line in lines:
        key, separator, value = line.partition(os.fsencode(key_separator))
        if not separator:
            raise ValueError(f"{path}: the record {line[:80]!r} has no key separator {key_separator!r}")
        records.append((key, value))
    return records


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from None


def _without_seeds(words: list[str]) -> list[str]:
    kept = []
    for previous, word in zip(["", *words], words, strict=False):
        if previous not in ("--seed", "--seeds") and word.partition("=")[0] not in ("--seed", "--seeds"):
            kept.append(word)
    return ["sim", *kept]
