"""Applications for which an alert must fire, and innocent ones for which none may, as scripts for real clients.

Time runs `SPEED` times as fast as in production: the monitor's interval stands for its default of ten seconds. Each
script has a topic and a group of its name, runs in a thread of its own, and gets a record now and then unless it is
`is_quiet`.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaException
from confluent_kafka import TopicPartition as Offset

from tests.compat.incidents.scene import Stage

SPEED = 40
MINUTE_S = 60 / SPEED
LONGEST_INTERVAL_MINUTES = 30

QUICK = {"heartbeat_interval_ms": 300, "auto_commit_interval_ms": 200}
"""The settings with which a consumer notices rebalances and commits as quickly as `SPEED` requires."""

STALLED, LOST, UNREADABLE = "OdradekGroupStalled", "OdradekGroupLostRecords", "OdradekGroupUnreadable"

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


def commit(consumer: Consumer) -> None:
    with suppress(KafkaException):  # The consumer may have nothing to commit yet.
        consumer.commit(asynchronous=False)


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


def crashes(stage: Stage, onset: Onset, pause_minutes: float) -> None:
    first = stage.consumer(**QUICK)
    work(stage, first, 1)
    first.close()
    stage.write(1)
    stage.pause(2 * MINUTE_S)  # A member counts as crashed only if the monitor has seen records wait before it joined.
    stage.joined(**QUICK).close()
    onset()
    stage.repeat(lambda: stage.joined(**QUICK).close(), pause_minutes * MINUTE_S)


def sticks_after_an_outage(stage: Stage, onset: Onset) -> None:
    first = stage.consumer(**QUICK)
    work(stage, first, 2)
    first.close()
    stage.pause(20 * MINUTE_S)
    second = stage.consumer(**QUICK)
    stage.read(second, 1)
    onset()
    stage.keep_polling(second)


def sticks_after_a_skipped_record(stage: Stage, onset: Onset) -> None:
    first = stage.consumer(**QUICK)
    work(stage, first, 2)
    drain(stage, first, 20)
    first.close()
    stage.must(f"group reset-offsets {stage.name} --all-topics --shift-by 1 --execute")
    second = stage.joined(**QUICK)
    onset()
    stage.keep_polling(second)


def misses_a_partition(stage: Stage, onset: Onset) -> None:
    consumer = stage.consumer(topic_metadata_refresh_interval_ms=-1, metadata_max_age_ms=3_600_000, **QUICK)
    work(stage, consumer, 1)
    stage.keep_working(consumer)
    stage.must(f"topic alter {stage.name} -p 2")
    stage.write(5, partition=1)
    onset()


def is_overtaken(stage: Stage, onset: Onset) -> None:
    stage.write(10)
    stage.admin.commit(stage.name, {stage.partition: 2})
    stage.admin.delete_records({stage.partition: 8}).checked()
    onset()


def is_hidden(stage: Stage, onset: Onset, resource: str) -> None:
    stage.admin.commit(stage.name, {stage.partition: 0})
    stage.pause(5 * MINUTE_S)
    stage.must(f"acl add --deny-principal User:ANONYMOUS --operation Describe --{resource} {stage.name}")
    onset()


# Innocent applications ------------------------------------------------------------------------------------------------


def commits_seldom(stage: Stage, onset: Onset, minutes: int, is_member: bool) -> None:
    consumer = stage.consumer(**QUICK) if is_member else stage.standalone()

    def step():
        drain(stage, consumer, minutes)
        commit(consumer)

    stage.repeat(step)


def runs_at_night(stage: Stage, onset: Onset) -> None:
    def run():
        consumer = stage.consumer(**QUICK)
        work(stage, consumer, 1)
        consumer.close()
        stage.pause(20 * MINUTE_S)

    stage.repeat(run)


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


def has_an_old_offset(stage: Stage, onset: Onset) -> None:
    former = stage.partition._replace(topic=f"{stage.name}-former")
    stage.create(name=former.topic)
    stage.write(10, topic=former.topic)
    consumer = stage.consumer(**QUICK)
    work(stage, consumer, 1)
    consumer.commit(offsets=[Offset(*former, 2)], asynchronous=False)
    stage.keep_working(consumer)
    stage.admin.delete_records({former: 8}).checked()


def waits_at_an_emptied_topic(stage: Stage, onset: Onset) -> None:
    stage.write(10)
    consumer = stage.consumer(**QUICK)
    stage.read(consumer, 10)
    stage.keep_working(consumer)
    stage.admin.delete_records({stage.partition: 10}).checked()


class Application(NamedTuple):
    """One script, and the only alert that must fire for it."""

    name: str
    script: Callable[[Stage, Onset], None]
    alert: str = ""
    is_quiet: bool = False


APPLICATIONS = [
    Application("stops-committing", stops_committing, STALLED),
    Application("never-resumes", never_resumes, STALLED),
    Application("crashes-at-once", partial(crashes, pause_minutes=1), STALLED),
    Application("crashes-with-back-off", partial(crashes, pause_minutes=5), STALLED),
    Application("sticks-after-an-outage", sticks_after_an_outage, STALLED),
    Application("sticks-after-a-skip", sticks_after_a_skipped_record, STALLED),
    Application("misses-a-partition", misses_a_partition, STALLED),
    Application("is-overtaken", is_overtaken, LOST, is_quiet=True),
    Application("topic-is-hidden", partial(is_hidden, resource="topic"), UNREADABLE, is_quiet=True),
    Application("group-is-hidden", partial(is_hidden, resource="group"), UNREADABLE, is_quiet=True),
    *(
        Application(f"{kind}-every-{minutes}", partial(commits_seldom, minutes=minutes, is_member=kind == "member"))
        for kind in ("member", "standalone")
        for minutes in (1, 5, LONGEST_INTERVAL_MINUTES)
    ),
    Application("nightly-job", runs_at_night),
    Application("shrinking-lag", catches_up),
    Application("rolling-deployment", is_deployed),
    Application("console-consumer", partial(never_commits, auto_offset_reset="latest")),
    Application("offsets-in-a-database", partial(never_commits, group_protocol="consumer")),
    Application("purges", purges),
    Application("old-offset", has_an_old_offset),
    Application("emptied-topic", waits_at_an_emptied_topic, is_quiet=True),
]
