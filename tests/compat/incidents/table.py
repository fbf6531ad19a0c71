"""The incidents of Kafka's applications, each with what a command says about it, and their innocent twins.

A function stages its incident, and leaves its clients running. A row's `says` is a regular expression for the lines of
the command that concern the incident.
"""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import pytest
from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from confluent_kafka import TopicPartition as Offset

from odradek.io.client.admin.configs import GROUP, TOPIC, change_configs
from odradek.io.client.admin.partitions import reassign
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, RATES, alter_broker, throttle
from odradek.io.tools.causes.groups import RETURNS_MIN
from odradek.io.tools.causes.topics import SHORT_LIVED_MIN, UNIQUE_KEYS_MIN
from odradek.io.tools.groups.rebalances import REPLACEMENTS_MIN
from tests.compat.incidents.scene import POLL_S, Stage
from tests.support.waiting import BOUND_S, wait_until

KIP_848 = {"group_protocol": "consumer"}
YEAR_MS = 365 * 86_400_000
SLOW_RATE = 2000
"""In bytes per second. At this rate, the records of `fill_for_an_hour` take about an hour."""


def fill_for_an_hour(stage: Stage) -> None:
    stage.write(600, os.urandom(10_000), producer=stage.producer(batch_size=20_000))


def stopped_at(stage: Stage, offset: int, records: int, **more) -> None:
    """Make a topic with records, and a group without members that has read some of them."""
    stage.create()
    stage.write(records)
    consumer = stage.consumer(**more)
    stage.read(consumer, offset)
    consumer.close()


# Transactions ---------------------------------------------------------------------------------------------------------


def open_transaction(stage):
    stage.create()
    stage.write(3)
    consumer = stage.consumer()
    stage.read(consumer, 3)
    stage.write(1, producer=stage.open_transaction("payout-7"))
    stage.write(5)
    stage.keep_working(consumer)


def hold_offset_in_transaction(stage, **more):
    stage.create()
    stage.write(8)
    first = stage.consumer(**more)
    stage.read(first, 3)
    crashed = stage.open_transaction(f"{stage.name}-5f3a")
    crashed.send_offsets_to_transaction([Offset(stage.name, 0, 4)], first.consumer_group_metadata(), BOUND_S)
    first.close()


def pending_offsets(stage, **more):
    hold_offset_in_transaction(stage, **more)
    preview = stage.must(f"group reset-offsets {stage.name} --topic {stage.name} --shift-by 1")
    assert f"pending in an open transaction of the transactional id {stage.name}-5f3a" in preview
    stage.keep_working(stage.consumer(**more))


def shared_transactional_id(stage):
    stage.create()
    running = stage.open_transaction("transfers", client_id="pod-a")
    for client_id in ("pod-b", "pod-a"):
        stage.write(1, producer=running)
        fenced, running = running, stage.open_transaction("transfers", client_id=client_id)
        with pytest.raises(KafkaException):
            fenced.commit_transaction(BOUND_S)


def transaction_times_out(stage):
    stage.create()
    producer = stage.producer(transactional_id=stage.name, transaction_timeout_ms=2000)
    producer.init_transactions(BOUND_S)
    producer.begin_transaction()
    stage.write(1, producer=producer)
    wait_until(lambda: "CompleteAbort" in stage.must(f"txn describe {stage.name}"), "the timeout", 2)
    with pytest.raises(KafkaException):
        producer.commit_transaction(BOUND_S)


def short_transactions(stage):
    stage.create()
    consumer = stage.joined()
    producer = stage.open_transaction(stage.name)

    def transact():
        stage.write(1, producer=producer)
        if (record := consumer.poll(POLL_S)) is not None and not record.error():
            offsets = [Offset(stage.name, 0, record.offset() + 1)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), BOUND_S)
        producer.commit_transaction(BOUND_S)
        producer.begin_transaction()

    for _ in range(3):
        transact()
    stage.repeat(transact, 0.2)


# Rights and quotas ----------------------------------------------------------------------------------------------------


def right_removed(stage):
    stage.create()
    acl = f"--allow-principal User:ANONYMOUS --topic {stage.name}"
    stage.must(f"acl add {acl} --operation Read --operation Write")
    stage.write(3)
    consumer = stage.consumer()
    stage.read(consumer, 3)
    stage.must(f"acl remove {acl} --operation Read")
    stage.keep_polling(consumer)
    stage.write(5)


def consumer_quota(stage, rate=4000, records=1500):
    stage.create()
    stage.write(records, b"x" * 2000, producer=stage.producer(client_id="loader", batch_num_messages=2))
    stage.must(f"quota set --client {stage.name} consumer_byte_rate={rate}")
    consumer = stage.consumer()
    stage.read(consumer, 1)
    stage.keep_working(consumer)


def producer_quota(stage):
    stage.create()
    stage.must(f"quota set --client {stage.name} producer_byte_rate=2000")
    producer = stage.producer()

    def send():
        producer.produce(stage.name, b"x" * 10_000)
        producer.poll(0)

    stage.repeat(send, 1)
    stage.at_end(producer.purge)


def record_too_large(stage):
    stage.create(configs={"max.message.bytes": "1000"})
    with pytest.raises(AssertionError, match="MSG_SIZE_TOO_LARGE"):
        stage.write(1, b"x" * 2000)


# Lost records and offsets ---------------------------------------------------------------------------------------------


def retention_overtakes(stage, has_read=5, **more):
    stage.create()
    stage.write(50)
    consumer = stage.consumer(**more)
    stage.read(consumer, has_read)
    consumer.pause(consumer.assignment())  # This drops the records that it has fetched ahead.
    change_configs(stage.admin, TOPIC, stage.name, {"retention.ms": "1"})
    stage.await_deletion(before=50)
    change_configs(stage.admin, TOPIC, stage.name, {"retention.ms": None})
    stage.write(5, timestamp=int(time.time() + 1000) * 1000)  # These stay, even if the old retention is still in force.
    consumer.resume(consumer.assignment())
    assert stage.read(consumer, 5)[0] == 50
    stage.keep_working(consumer)


def loss_with_a_shared_client_id(stage):
    innocent = stage.name + "-other"
    stopped_at(stage, 5, 50)
    other = stage.consumer(group_id=innocent)
    stage.read(other, 50)
    stage.keep_working(other)
    stage.admin.delete_records({stage.partition: 45}).checked()
    consumer = stage.consumer()
    assert stage.read(consumer, 5)[0] == 45
    stage.keep_working(consumer)


def java_loss(stage):
    stopped_at(stage, 5, 50, client_id="earlier")
    stage.admin.delete_records({stage.partition: 45}).checked()
    java = stage.java({"group.protocol": "consumer"})
    java.join(group=stage.name, topic=stage.name, session_ms=0)
    wait_until(lambda: [0, 49] in java.poll()["seen"], "the last record", POLL_S)
    java.commit()


def share_loss(stage):
    stage.create()
    stage.write(50)
    stage.admin.set_share_offsets(stage.name, {stage.partition: 5})
    stage.admin.delete_records({stage.partition: 45}).checked()
    keep_sharing(stage, AcknowledgeType.ACCEPT)


def failing_job(stage, outcome, settings):
    stage.create()
    stage.write(1)
    change_configs(stage.admin, GROUP, stage.name, {"share.auto.offset.reset": "earliest", **settings})
    keep_sharing(stage, outcome)


def share_poison(stage):
    failing_job(stage, AcknowledgeType.RELEASE, {"share.retry.backoff.ms": "0"})


def dead_letter_topic_is_absent(stage):
    failing_job(stage, AcknowledgeType.REJECT, {"errors.deadletterqueue.topic.name": "dlq.absent"})


def keep_sharing(stage: Stage, outcome: AcknowledgeType, work_s: float = 0.0) -> None:
    consumer = ShareConsumer(stage.settings({"group.id": stage.name, "share.acknowledgement.mode": "explicit"}))
    consumer.subscribe([stage.name])

    def work():
        records = [record for record in consumer.poll(POLL_S) if not record.error()]
        for record in records:
            stage.pause(work_s)
            consumer.acknowledge(record, outcome)
        if records:
            consumer.commit_sync()

    stage.repeat(work)
    stage.at_end(consumer.close)


def share_locks_expire(stage):
    stage.create()
    stage.write(1)
    settings = {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "1000"}
    change_configs(stage.admin, GROUP, stage.name, settings)
    keep_sharing(stage, AcknowledgeType.ACCEPT, work_s=2)


def offsets_reset(stage):
    stopped_at(stage, 10, 10)
    stage.must(f"group reset-offsets {stage.name} --topic {stage.name} --to earliest --execute")
    stage.keep_working(stage.consumer())


def offsets_expired(stage):
    stopped_at(stage, 7, 10)


def poison_record(stage):
    stopped_at(stage, 3, 8)
    for _ in range(RETURNS_MIN):
        stage.joined().close()
    stage.keep_polling(stage.consumer())


def hot_key(stage):
    stage.create(partitions=2)
    stage.write(3000, key=lambda number: b"tenant-\x1b[31macme" if number % 10 else b"other")
    stage.keep_working(stage.consumer(), work_s=0.3)


def never_commits(stage):
    stage.create()
    stage.keep_polling(stage.consumer())
    stage.repeat(partial(stage.write, 1, producer=stage.producer()), 0.5)


def slow_work(stage):
    """Each record takes longer than max.poll.interval.ms, so the consumer leaves, and gets the same record again."""
    stopped_at(stage, 3, 8)
    consumer = stage.consumer(session_timeout_ms=3000, heartbeat_interval_ms=500, max_poll_interval_ms=3000)

    def work():
        if (record := consumer.poll(POLL_S)) is not None and not record.error():
            wait_until(lambda: not stage.admin.describe_group(stage.name).members, "the member to leave", POLL_S)
            with suppress(KafkaException):
                consumer.commit(record, asynchronous=False)

    stage.repeat(work)


def keeps_a_partition(stage):
    stage.create(partitions=2)
    first = stage.joined(client_id="pod-that-hangs", max_poll_interval_ms=900_000, **KIP_848)
    for partition in (0, 1):
        stage.write(1, partition=partition)
    for _ in (0, 1):
        stage.read(first, 1)
    stage.keep_working(stage.consumer(**KIP_848))  # The first member no longer polls, and so revokes nothing.
    for partition in (0, 1):
        stage.write(5, partition=partition)


def static_restarts(stage, restarts):
    """Each process takes the instance id from its predecessor, which still runs."""
    stage.create()
    for number in range(1 + restarts):
        consumer = stage.joined(group_instance_id="worker-0", client_id=f"pod-{number % 2}")
    stage.write(1)
    stage.read(consumer, 1)
    stage.keep_working(consumer)


def rolling_deployment(stage, **more):
    """More static members restart, one after the other, than the replacements of one member that give a warning."""
    count = REPLACEMENTS_MIN + 1
    stage.create(partitions=count)
    members = [stage.consumer(group_instance_id=f"worker-{number}", **more) for number in range(count)]

    def all_have_partitions():
        for member in members:
            member.poll(0.1)
        return all(member.assignment() for member in members)

    wait_until(all_have_partitions, "all members", 0)
    for number, member in enumerate(members):
        member.close()
        members[number] = stage.consumer(group_instance_id=f"worker-{number}", **more)
        wait_until(all_have_partitions, "the new member", 0)
    stage.repeat(all_have_partitions)


def java_shared_instance_id(stage):
    stage.create()
    java = stage.java({"group.instance.id": "worker-0"})
    for _ in range(1 + REPLACEMENTS_MIN):
        java.join(group=stage.name, topic=stage.name, session_ms=60_000)
        wait_until(lambda: java.poll()["assigned"], "the partition", POLL_S)


def unreleased_instance_id(stage):
    stage.create()
    stage.keep_working(stage.joined(group_instance_id="worker-0", client_id="pod-0", **KIP_848))
    for _ in range(REPLACEMENTS_MIN):
        second = stage.consumer(group_instance_id="worker-0", client_id="pod-1", **KIP_848)
        wait_until(partial(_has_failed, second), "the refusal", 0)


def _has_failed(consumer):
    try:
        return (event := consumer.poll(POLL_S)) is not None and event.error()
    except KafkaException:
        return True


def shared_group_id(stage):
    stage.create(partitions=2)
    for application in ("billing", "shipping"):
        stage.keep_working(stage.consumer(client_id=application))
    wait_until(lambda: len(stage.admin.describe_group(stage.name).members) == 2, "both", POLL_S, ignoring=Exception)


# Topics ---------------------------------------------------------------------------------------------------------------


def timestamps_in_seconds(stage):
    stage.create()
    stage.write(5, timestamp=int(time.time()))
    stage.await_deletion(before=5)


def future_timestamp(stage):
    stage.create(configs={"message.timestamp.after.max.ms": str(2**63 - 1)})
    stage.write(1, timestamp=int(time.time() * 1000) + YEAR_MS)
    stage.write(5)
    deletion = stage.odradek(f"topic delete-records {stage.name} --before @-0s")
    assert deletion.returncode == 1
    assert "in the future" in deletion.stderr
    assert "in the future" in stage.must(f"topic alter {stage.name} -c retention.ms=1 --dry-run")


def producer_for_each_request(stage):
    stage.create()
    for _ in range(SHORT_LIVED_MIN):
        stage.write(1)


def mistyped_topic(stage):
    stage.create(name=stage.name.replace("_", "-"))
    stage.write(1, producer=stage.producer(client_id="shop"))


def compacted(stage, keys):
    stage.create(configs={"cleanup.policy": "compact"})
    stage.write(3 * UNIQUE_KEYS_MIN, key=lambda number: str(number % keys))


def forgotten_throttle(stage):
    """This stops a node, so it is staged before the other incidents."""
    stage.create(configs={FOLLOWER_THROTTLED_REPLICAS: "0:3"}, replicas=3)
    alter_broker(stage.admin, 3, {RATES[1]: str(SLOW_RATE)})
    stage.cluster.nodes[2].stop()
    fill_for_an_hour(stage)
    stage.cluster.nodes[2].start()
    wait_until(lambda: len(stage.admin.nodes()) == 3, "the node's return")


def throttled_move(stage):
    stage.create()
    fill_for_an_hour(stage)
    leader = stage.admin.leader(stage.partition)
    target = {stage.partition: (leader, leader % 3 + 1)}
    throttle(stage.admin, target, SLOW_RATE)
    reassign(stage.admin, target).checked()


# The table ------------------------------------------------------------------------------------------------------------

GROUP_STATUS, TOPIC_DESCRIBE, HEALTH = "group describe --status", "topic describe", "cluster health"


class Row(NamedTuple):
    """One incident or twin."""

    name: str
    stage: Callable[[Stage], None]
    says: dict[str, str]
    """What each command says; the command must observe nothing if the pattern is empty."""
    never: str = "(?!)"
    """Misleading words, which these lines must not have."""
    not_named: str = ""
    """Why no fact shows the cause."""
    needs_java: bool = False
    needs_acls: bool = False


BLAME = "stay(s|ed) at offset"
QUIET = {GROUP_STATUS: "", TOPIC_DESCRIBE: ""}
LOST = r"WARN .*{} records of NAME-0 were deleted before client NAME \(User:ANONYMOUS at 127.0.0.1\) had read them"
PENDING = (
    r"STALL +a new member cannot begin.* pending in an open transaction of the transactional id NAME-5f3a, which began"
    r".*skip no record.*`odradek txn abort NAME-5f3a -b "
)
FENCED = r"client pod-. .* and client pod-. .* were each fenced as the producer of the transactional id transfers"
THROTTLE = r"replication throttle limits the out-of-sync replicas of NAME-0.* broker 3 gets 2.0 kB.*--delete-config"

INCIDENTS = [
    Row(
        "open-transaction",
        open_transaction,
        {GROUP_STATUS: "STALL .*at offset 3 of NAME-0: it has the transactional id payout-7"},
        BLAME,
    ),
    Row(
        "right-removed",
        right_removed,
        {GROUP_STATUS: r"STALL +client NAME \(User:ANONYMOUS at 127.0.0.1\) was denied READ on the topic NAME"},
        BLAME,
        needs_acls=True,
    ),
    Row(
        "retention-overtakes",
        retention_overtakes,
        {GROUP_STATUS: LOST.format(45), HEALTH: "45 records of NAME-0 deleted"},
    ),
    Row(
        "offsets-reset",
        offsets_reset,
        {GROUP_STATUS: "client odradek-cli .* reset .* NAME-0 from 10 to 0; the former offsets by partition were 0:10"},
    ),
    Row("shared-txn-id", shared_transactional_id, {TOPIC_DESCRIBE: FENCED}),
    Row(
        "poison-record",
        poison_record,
        {GROUP_STATUS: "NAME-0 has stayed at offset 3 .* members keep leaving.*`odradek consume NAME -p 0 -o 3 -n 1 "},
        "transaction",
    ),
    Row(
        "hot-key",
        hot_key,
        {
            GROUP_STATUS: r'180 of the next 200 records in NAME-0 have the key "tenant-\\x1b\[31macme"'
            ".* more members do not help"
        },
        "\x1b",
    ),
    Row(
        "never-commits",
        never_commits,
        {GROUP_STATUS: "OK .*the group has no committed offset at all.*enable.auto.commit"},
    ),
    Row(
        "slow-work",
        slow_work,
        {GROUP_STATUS: "members keep leaving .* had stayed for at least their max.poll.interval.ms of 3 s"},
    ),
    Row(
        "seconds",
        timestamps_in_seconds,
        {TOPIC_DESCRIBE: "retention deleted 5 records .* before 1974; a timestamp must be in milliseconds"},
    ),
    Row("future", future_timestamp, {TOPIC_DESCRIBE: "offset 0 of NAME-0 has a timestamp 365 days in the future"}),
    Row(
        "shared-instance-id",
        partial(static_restarts, restarts=REPLACEMENTS_MIN),
        {
            GROUP_STATUS: "WARN +keeps rebalancing.* static member worker-0 was replaced 4 times .* by "
            "client pod-0 .* and client pod-1"
        },
    ),
    Row(
        "shared-group-id",
        shared_group_id,
        QUIET,
        not_named="two applications that read one topic in one group look like two instances of one application",
    ),
    Row(
        "producer-per-request",
        producer_for_each_request,
        {
            TOPIC_DESCRIBE: r"Writer: .*client NAME \(User:ANONYMOUS at 127.0.0.1\), confluent-kafka-python "
            r".* through at least 5\d connections"
        },
    ),
    Row(
        "invoices_v2",
        mistyped_topic,
        dict.fromkeys(
            (TOPIC_DESCRIBE, HEALTH),
            "client shop .* had the topic created automatically .* although invoices-v2 exists",
        ),
    ),
    Row(
        "unique-keys",
        partial(compacted, keys=10**6),
        {TOPIC_DESCRIBE: "no key occurs twice among 300 .* compaction has removed none"},
    ),
    Row(
        "offsets-expired",
        offsets_expired,
        dict.fromkeys(
            (GROUP_STATUS, TOPIC_DESCRIBE), "offsets of NAME expired .* former offsets by partition were 0:7"
        ),
    ),
    Row(
        "producer-quota",
        producer_quota,
        dict.fromkeys(
            (TOPIC_DESCRIBE, HEALTH), "client NAME .* is throttled on NAME by the quota producer_byte_rate of 2.0 kB"
        ),
    ),
    Row("pending-offsets", pending_offsets, {GROUP_STATUS: PENDING}, BLAME),
    Row(
        "consumer-quota",
        consumer_quota,
        {
            GROUP_STATUS: "(WARN|STALL) .*client NAME .* by the quota consumer_byte_rate of 4.0 kB.* share "
            "the same quota"
        },
        BLAME,
    ),
    Row(
        "forgotten-throttle",
        forgotten_throttle,
        {HEALTH: THROTTLE, TOPIC_DESCRIBE: THROTTLE},
        "wait while it catches up",
    ),
]

RELATIVES = [
    Row("loss-848", partial(retention_overtakes, **KIP_848), {GROUP_STATUS: LOST.format(45)}),
    Row("loss-java", java_loss, {GROUP_STATUS: LOST.format(40)}, needs_java=True),
    Row(
        "loss-share",
        share_loss,
        {GROUP_STATUS: "WARN .*40 records of NAME-0 were deleted before the group had read them"},
    ),
    Row(
        "loss-ambiguous",
        loss_with_a_shared_client_id,
        {GROUP_STATUS: "", TOPIC_DESCRIBE: "client NAME .* found 40 records of NAME-0 deleted"},
    ),
    Row("pending-848", partial(pending_offsets, **KIP_848), {GROUP_STATUS: PENDING}, BLAME),
    Row(
        "instance-id-848",
        unreleased_instance_id,
        {GROUP_STATUS: "client pod-1 .* another member has its group.instance.id worker-0"},
    ),
    Row(
        "instance-id-java",
        java_shared_instance_id,
        {GROUP_STATUS: "static member worker-0 was replaced 4 times"},
        needs_java=True,
    ),
    Row(
        "letters-wait",
        dead_letter_topic_is_absent,
        {GROUP_STATUS: "records of NAME-0 wait for their dead letters: their topic does not exist"},
    ),
    Row("poison-share", share_poison, {GROUP_STATUS: "1 record of NAME-0 reached the limit of 5 deliveries"}),
    Row(
        "locks-expire", share_locks_expire, {GROUP_STATUS: "locks on records of NAME-0 expired after 1 s.*share.record"}
    ),
    Row(
        "keeps-partition", keeps_a_partition, {GROUP_STATUS: "STALL .*client pod-that-hangs .* has not given up NAME-"}
    ),
    Row("txn-timeout", transaction_times_out, {TOPIC_DESCRIBE: "aborted at its timeout of 2 s"}, "its own"),
    Row(
        "too-large",
        record_too_large,
        {TOPIC_DESCRIBE: "client NAME .* rejected with MESSAGE_TOO_LARGE.*max.message.bytes"},
    ),
]
"""Incidents repeated with other kinds of groups and with the Java client, and further incidents."""

TWINS = [
    Row("had-read-the-deleted", partial(retention_overtakes, has_read=50), QUIET),
    Row("one-static-restart", partial(static_restarts, restarts=1), QUIET),
    Row("rolling-eager", rolling_deployment, QUIET),
    Row("rolling-cooperative", partial(rolling_deployment, partition_assignment_strategy="cooperative-sticky"), QUIET),
    Row("rolling-848", partial(rolling_deployment, **KIP_848), QUIET),
    Row("within-its-quota", partial(consumer_quota, rate=10**8, records=20), QUIET),
    Row("short-transactions", short_transactions, QUIET),
    Row("throttled-move", throttled_move, {TOPIC_DESCRIBE: "", HEALTH: ""}),
    Row("keys-that-repeat", partial(compacted, keys=UNIQUE_KEYS_MIN), {TOPIC_DESCRIBE: ""}),
]
"""The nearest innocent cases, for which the tools must report no cause."""

ROWS = [*INCIDENTS, *RELATIVES, *TWINS]
