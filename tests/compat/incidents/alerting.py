"""Applications for which an alert must fire, and innocent ones for which none may, as scripts for real clients.

Time runs `SPEED` times as fast as in production: the monitor's interval stands for its default of ten seconds. Each
script has a topic and a group of its name, runs in a thread of its own, and gets a record now and then unless it is
`is_quiet`. The state machine in `tests/io/tools/verdicts` has the applications that need no real client.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from confluent_kafka import Consumer

from tests.compat.incidents.scene import Stage

SPEED = 40
MINUTE_S = 60 / SPEED

QUICK = {"heartbeat_interval_ms": 300, "auto_commit_interval_ms": 200}
"""The settings with which a consumer notices rebalances and commits as quickly as `SPEED` requires."""

STALLED, UNREADABLE = "OdradekGroupStalled", "OdradekGroupUnreadable"

Onset = Callable[[], None]
"""A script calls this when its incident begins."""


def work(stage: Stage, consumer: Consumer, minutes: float) -> None:
    """Read and commit a first record, and go on for this long."""
    stage.read(consumer, 1)
    until = time.monotonic() + minutes * MINUTE_S
    while time.monotonic() < until:
        stage.read(consumer, 1)


def drain(stage: Stage, consumer: Consumer, minutes: float) -> None:
    """Read for this long, and commit nothing."""
    until = time.monotonic() + minutes * MINUTE_S
    while time.monotonic() < until and not stage.is_stopping:
        consumer.consume(1000, 0.3)


# Incidents ------------------------------------------------------------------------------------------------------------


def stops_committing(stage: Stage, onset: Onset) -> None:
    consumer = stage.consumer(**QUICK)
    work(stage, consumer, 2)
    onset()
    stage.keep_polling(consumer)


def never_resumes(stage: Stage, onset: Onset) -> None:
    """This consumer keeps its offsets elsewhere, and pauses its partition."""
    consumer = stage.joined(**QUICK)
    drain(stage, consumer, 2)
    consumer.pause(consumer.assignment())
    onset()
    stage.keep_polling(consumer)


def misses_a_partition(stage: Stage, onset: Onset) -> None:
    consumer = stage.consumer(topic_metadata_refresh_interval_ms=-1, metadata_max_age_ms=3_600_000, **QUICK)
    work(stage, consumer, 1)
    stage.keep_working(consumer)
    stage.must(f"topic alter {stage.name} -p 2")
    stage.write(5, partition=1)
    onset()


def is_hidden(stage: Stage, onset: Onset, resource: str) -> None:
    stage.admin.commit(stage.name, {stage.partition: 0})
    stage.pause(5 * MINUTE_S)
    stage.must(f"acl add --deny-principal User:ANONYMOUS --operation Describe --{resource} {stage.name}")
    onset()


# Innocent applications ------------------------------------------------------------------------------------------------


def catches_up(stage: Stage, onset: Onset) -> None:
    stage.write(20_000)
    stage.keep_working(stage.consumer(**QUICK), work_s=0.1)


def is_deployed(stage: Stage, onset: Onset) -> None:
    """One of three members is replaced every few minutes."""
    members = [stage.consumer(enable_auto_commit=True, **QUICK) for _ in range(3)]

    def replace_one():
        for _ in range(10):
            for member in members:
                drain(stage, member, 0.1)
        members.pop(0).close()
        members.append(stage.consumer(enable_auto_commit=True, **QUICK))

    stage.repeat(replace_one)


def never_commits(stage: Stage, onset: Onset, **settings) -> None:
    """Retention deletes what the consumer has read."""
    consumer = stage.joined(**settings)

    def step():
        drain(stage, consumer, 5)
        for position in consumer.position(consumer.assignment()):
            if position.offset > 0:
                stage.admin.delete_records({stage.partition: position.offset}).checked()

    stage.repeat(step)


def purges(stage: Stage, onset: Onset) -> None:
    """Kafka Streams does this in its repartition topics."""
    consumer = stage.consumer(**QUICK)

    def step():
        if (record := consumer.poll(0.3)) is not None and not record.error():
            consumer.commit(record, asynchronous=False)
            stage.admin.delete_records({stage.partition: record.offset() + 1}).checked()

    stage.repeat(step)


class Application(NamedTuple):
    """One script, and the only alert that must fire for it."""

    name: str
    script: Callable[[Stage, Onset], None]
    alert: str = ""
    is_quiet: bool = False


APPLICATIONS = [
    Application("stops-committing", stops_committing, STALLED),
    Application("never-resumes", never_resumes, STALLED),
    Application("misses-a-partition", misses_a_partition, STALLED),
    Application("topic-is-hidden", partial(is_hidden, resource="topic"), UNREADABLE, is_quiet=True),
    Application("group-is-hidden", partial(is_hidden, resource="group"), UNREADABLE, is_quiet=True),
    Application("shrinking-lag", catches_up),
    Application("rolling-deployment", is_deployed),
    Application("console-consumer", partial(never_commits, auto_offset_reset="latest")),
    Application("offsets-in-a-database", partial(never_commits, group_protocol="consumer")),
    Application("purges", purges),
]
