"""Groups with `auto.offset.reset=latest` skip no record for lack of an offset."""

import pytest

from odradek.io.client import Client
from odradek.io.testing import Broker
from odradek.io.tools.lag.reading import read
from tests.compat.harness import CLIENTS, REFERENCE, Rec
from tests.compat.test_consumer_protocol import NEW
from tests.compat.test_groups import SESSION_MS
from tests.support.waiting import wait_until

LIBRARIES = ("java", "librdkafka", "franz-go", "kafkajs")
PROTOCOLS = [
    *[(library, "classic") for library in LIBRARIES],
    *[(library, "consumer") for library in ("java", "librdkafka", "franz-go")],
]


def write(helper, *partitions):
    """Write one record to each of these partitions."""
    helper.produce(
        topic="t", records=[Rec(partition, None, None, "6b", "76", []) for partition in partitions], compression="none"
    )


def read_with_latest(member, expected, group="g"):
    """Join a group, and wait until the member has read these partitions and offsets."""
    member.join(group=group, topic="t", session_ms=SESSION_MS, latest=True)
    seen = set()

    def poll():
        seen.update(map(tuple, member.poll()["seen"]))
        return seen

    wait_until(poll, f"the records {expected}", accept=expected.issubset)
    return seen


@pytest.mark.parametrize(("library", "protocol"), PROTOCOLS)
def test_a_group_reads_an_added_partition_from_its_start_and_an_older_one_from_its_end(
    library, protocol, worker, helper
):
    helper.create_topic(topic="t", partitions=2, configs={})
    write(helper, 0, 0, 1)
    helper.commit_for(group="g", topic="t", partition=0, offset=1)
    helper.add_partitions(topic="t", total=3)
    wait_until(lambda: len(helper.ends(topic="t")) == 3, "the added partition")
    write(helper, 2)
    member = worker(CLIENTS[library].having(NEW) if protocol == "consumer" else CLIENTS[library])

    assert read_with_latest(member, {(0, 1), (2, 0)}) == {(0, 1), (2, 0)}


def test_groups_resume_at_their_overdue_offsets(start_worker):
    """No client can make a week pass, so the groups become overdue after the shortest retention. They wait together."""
    settings = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "500"}
    with Broker(config=settings | {"offsets.retention.overdue.groups": "10"}) as broker:
        helper = start_worker(REFERENCE, broker.bootstrap_servers)
        helper.create_topic(topic="t", partitions=1, configs={})
        write(helper, 0, 0)
        for library in LIBRARIES:
            helper.commit_for(group=library, topic="t", partition=0, offset=1)
        with Client(broker.bootstrap_servers) as client:
            wait_until(lambda: len(read(client).overdue) == len(LIBRARIES), "overdue groups")

        for library in LIBRARIES:
            member = start_worker(CLIENTS[library], broker.bootstrap_servers)
            assert read_with_latest(member, {(0, 1)}, group=library) == {(0, 1)}
