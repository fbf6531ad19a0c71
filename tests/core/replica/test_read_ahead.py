"""Records are checked before a reader of large slices asks for them."""

import pytest

from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.replica.read_ahead import LOGS_MAX
from tests.support.exchanges import batch, booted, create, delete_records, fetch, produce, values
from tests.support.trash import erase_topic

VALUES = [b"%d" % number * 200 for number in range(4)]


def half_read(least=100, partitions=1, piece=10_000):
    """A client has read two of the four old batches of each partition.  The list gets the size of each later read."""
    lab, client = booted(limits=Limits(read_ahead_bytes_min=least, recovery_read_bytes=piece))
    create(client, "t", partitions)
    for index in range(partitions):
        for value in VALUES:
            produce(client, "t", batch(value), index)
    lab.sleep(5_000)
    for index in range(partitions):
        assert values(fetch(client, "t", 0, index, part_bytes=600)) == VALUES[:2]
    reads = []
    lab.fail = lambda effect: reads.append(effect.size) if isinstance(effect, Read) else None
    return lab, client, reads


def rot(lab):
    lab.files[lab.node.broker.leader_of("t", 0).log.active.file][-1] ^= 1


def test_a_negative_limit_of_a_partition_counts_as_zero():
    lab, client, _ = half_read()
    assert values(fetch(client, "t", 0, part_bytes=-1000)) == VALUES[:1]
    lab.sleep(1)
    assert values(fetch(client, "t", 1)) == VALUES[1:]


@pytest.mark.parametrize("ms", [None, 1])
def test_damage_before_or_after_the_early_check_is_not_sent(ms):
    lab, client, _ = half_read()
    if ms is not None:
        lab.sleep(ms)
    rot(lab)
    lab.sleep(1 if ms is None else 1_001)
    assert fetch(client, "t", 2).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_read_that_fails_is_left_to_the_fetch():
    lab, client, _ = half_read(piece=300)
    lab.fail = lambda effect: "EIO" if isinstance(effect, Read) else None
    lab.sleep(1)
    lab.fail = lambda effect: None
    assert values(fetch(client, "t", 2)) == VALUES[2:]


@pytest.mark.parametrize("reading", [False, True])
@pytest.mark.parametrize("whole", [False, True])
def test_records_that_are_deleted_meanwhile_are_no_damage(whole, reading):
    lab, client, _ = half_read()
    rot(lab)
    lab.hold = lambda effect: isinstance(effect, Read)
    if reading:
        lab.sleep(1)
    assert len(lab.held) == reading
    erase_topic(client, "t") if whole else delete_records(client, "t", 4)
    lab.release()
    lab.sleep(1)
    assert not lab.noted("log quarantined")
    assert (lab.held, lab.node.broker.read_ahead.expected) == ([], {})


def test_a_bounded_number_of_logs_waits():
    lab, _, reads = half_read(partitions=LOGS_MAX + 3)
    lab.sleep(1)
    assert len(reads) == LOGS_MAX
