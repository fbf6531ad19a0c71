"""Groups with `auto.offset.reset=latest` skip no record for lack of an offset."""

import pytest

from tests.compat.harness import CLIENTS, Rec
from tests.compat.test_consumer_protocol import NEW
from tests.compat.test_groups import SESSION_MS
from tests.support.waiting import wait_until

PROTOCOLS = [
    *[(library, "classic") for library in ("java", "librdkafka", "franz-go", "kafkajs")],
    *[(library, "consumer") for library in ("java", "librdkafka", "franz-go")],
]


def write(helper, *partitions):
    """Write one record to each of these partitions."""
    helper.produce(
        topic="t", records=[Rec(partition, None, None, "6b", "76", []) for partition in partitions], compression="none"
    )


def read_with_latest(member, expected):
    """Join the group `g`, and wait until the member has read these partitions and offsets."""
    member.join(group="g", topic="t", session_ms=SESSION_MS, latest=True)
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
