"""Committed offsets follow their topic, also if it is restored before the coordinator has moved them to the trash."""

from contextlib import contextmanager

import pytest

from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.shard import ERASE_RETRY_MS
from odradek.core.limits import Limits
from odradek.core.wire.trash import DescribeTrashRequest
from tests.support.exchanges import booted, commit, committed, create, deletion, find
from tests.support.lab import Lab
from tests.support.trash import restore

CONFIG = {"offsets.topic.num.partitions": "1"}
PARTITIONS = 8


@contextmanager
def busy(lab):
    """No time passes in this block, so the coordinator does only one slice of its work."""
    yield
    lab.sleep(100)


@contextmanager
def refusing(lab):
    """The coordinator's log refuses all records in this block."""
    log = GROUPS.of(lab.node.broker).hosts[0].leader.log
    log.cutting += 1
    yield
    log.cutting -= 1
    lab.sleep(2 * ERASE_RETRY_MS)


@contextmanager
def loading(lab):
    """The coordinator waits for a read of its log in this block."""
    host = GROUPS.of(lab.node.broker).hosts[0]
    lab.hold = lambda effect: isinstance(effect, Read) and effect.file.startswith(host.leader.log.name)
    lab.act(host.load)
    yield
    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(1_000)


def with_offsets(work_per_step=5):
    """Return a node and a client. The group has the offset 1 in each partition of the topic `t`."""
    lab, client = booted(config=CONFIG, limits=Limits(shard_work_per_step=work_per_step))
    find(client, "g")
    create_and_commit(client, "t", 1)
    return lab, client


def create_and_commit(client, topic, offset):
    create(client, topic, PARTITIONS)
    client.lab.sleep(100)
    for index in range(PARTITIONS):
        assert commit(client, "g", topic, offset, index) == 0


def offsets_after_a_restart(lab, topic):
    files = {name: content[:] for name, content in lab.files.items()}
    client = Lab(files, CONFIG).boot().connect()
    return [committed(client, "g", topic, index).committed_offset for index in range(PARTITIONS)]


@pytest.mark.parametrize("delay", [busy, refusing, loading])
def test_a_topic_that_is_restored_at_once_keeps_its_offsets(delay):
    lab, client = with_offsets()

    with delay(lab):
        client.request(deletion("t"))
        assert restore(lab, "t").error_code == 0

    assert offsets_after_a_restart(lab, "t") == [1] * PARTITIONS


@pytest.mark.parametrize("work_per_step", [5, 1_000])
@pytest.mark.parametrize("delay", [busy, refusing, loading])
def test_a_restored_topic_and_the_newer_one_that_was_just_deleted_keep_their_own_offsets(delay, work_per_step):
    lab, client = with_offsets(work_per_step)
    client.request(deletion("t"))
    create_and_commit(client, "t", 2)

    with delay(lab):
        client.request(deletion("t"))
        assert restore(lab, "t", position=0).error_code == 0
    with busy(lab):
        assert restore(lab, "newer").error_code == 0

    assert offsets_after_a_restart(lab, "t") == [1] * PARTITIONS
    assert offsets_after_a_restart(lab, "newer") == [2] * PARTITIONS


def test_a_commit_for_a_restored_topic_is_not_replaced_by_the_offset_from_the_trash():
    lab, client = with_offsets()
    with busy(lab):
        client.request(deletion("t"))

    with busy(lab):
        restore(lab, "t")
        for index in (0, PARTITIONS - 1):
            assert commit(client, "g", "t", 9, index) == 0

    assert offsets_after_a_restart(lab, "t") == [9, *[1] * (PARTITIONS - 2), 9]


def test_a_move_keeps_its_destination_when_other_topics_are_deleted():
    lab, client = with_offsets()
    for topic in ("finished", "last"):
        create_and_commit(client, topic, 2)
    with busy(lab):
        client.request(deletion("finished"))

    with busy(lab):
        client.request(deletion("t"))
        lab.wall += 1  # The trash is listed by the time of deletion.
        client.request(deletion("last"))
    with busy(lab):
        restore(lab, "t", position=1)

    assert offsets_after_a_restart(lab, "t") == [1] * PARTITIONS


def test_a_coordinator_that_loads_does_not_claim_that_a_restore_disturbs_no_group():
    lab, client = with_offsets()
    request = DescribeTrashRequest(readers_of="t")

    with loading(lab):
        assert client.request(request).error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    assert client.request(request).error_code == 0


def test_many_groups_keep_their_offsets_of_a_topic_that_is_restored_in_the_place_of_a_newer_one():
    lab, client = booted(config=CONFIG, limits=Limits(shard_work_per_step=10))
    groups = [f"g{number}" for number in range(20)]
    find(client, "g")
    for offset in (1, 2):
        lab.sleep(100)
        create(client, "t")
        for group in groups:
            assert commit(client, group, "t", offset) == 0
        client.request(deletion("t"))

    restore(lab, "t", position=0)

    for wait_ms in (0, 3, 100):
        lab.sleep(wait_ms)
        assert {committed(client, group, "t").committed_offset for group in groups} == {1}
