"""The stored state of a share partition stays right if its writes, reads and loads take several steps, or fail."""

from itertools import count

import pytest

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import Budget, ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions import coordinator_shard, state_pages, states
from odradek.core.features.share_partitions.partition import RETRY_MS
from odradek.core.features.share_partitions.persister import SharePersister
from odradek.core.features.share_partitions.states import ShareKey, StoredShare
from odradek.core.limits import Limits
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.types import Now
from odradek.core.wire import share_state as wire
from tests.core.features.share_partitions.test_offset_handlers import reset
from tests.support.exchanges import deletion
from tests.support.lab import Lab
from tests.support.sharing import ACCEPT, SMALL, Sharer, acquired, fill, queue
from tests.support.trash import restore

SMALL_PAGES = Limits(share_page_ranges=2)
RECORDS = 60
ODD_ACCEPTED = [(offset, offset, ACCEPT) for offset in range(1, RECORDS, 2)]
EVEN_DELIVERED = [(offset, offset, 1) for offset in range(0, RECORDS, 2)]
NOW = Now(0, 0)

INITIALIZE = wire.InitializeShareGroupStateRequestPartitionData
READ = wire.ReadShareGroupStateRequestPartitionData
WRITE = wire.WriteShareGroupStateRequestPartitionData


class HeldRequest:
    """This keeps one request from the share coordinator: the one with this number, from 1, among those of a kind."""

    def __init__(self, monkeypatch, kind, number):
        submit, numbers = SharePersister.submit, count(1)

        def hold(persister, key, entry, then, now, out):
            if isinstance(entry, kind) and next(numbers) == number:
                self.persister, self.key, self.entry, self.then = persister, key, entry, then
            else:
                submit(persister, key, entry, then, now, out)

        monkeypatch.setattr(SharePersister, "submit", hold)

    def send(self, now, out):
        self.persister.submit(self.key, self.entry, self.then, now, out)

    def fail(self, now, out):
        self.then(coordinator_shard.StateResult(ErrorCode.COORDINATOR_NOT_AVAILABLE), now, out)


def after_a_kill(member):
    lab = Lab(member.lab.files, SMALL, SMALL_PAGES).boot()
    lab.sleep(100)
    return Sharer(lab, member.topic_id, "b")


@pytest.mark.parametrize("fails", [False, True])
def test_an_acknowledgement_that_takes_several_writes_succeeds_only_when_all_are_stored(monkeypatch, fails):
    lab, _, a = queue(RECORDS, limits=SMALL_PAGES)
    a.take()
    second_write = HeldRequest(monkeypatch, WRITE, 2)
    a.client.send(a.acking(*ODD_ACCEPTED), 2)
    assert not a.client.responses_waiting()

    lab.act(second_write.fail if fails else second_write.send)
    lab.sleep(RETRY_MS)

    assert a.client.take().responses[0].partitions[0].error_code == 0
    assert after_a_kill(a).take() == EVEN_DELIVERED


def test_a_state_that_is_reset_between_two_parts_of_its_read_is_read_again(monkeypatch):
    _, _, a = queue(RECORDS, limits=SMALL_PAGES)
    a.take()
    assert a.ack(*ODD_ACCEPTED) == 0
    a.beat(epoch=-1)
    b = after_a_kill(a)
    second_read = HeldRequest(monkeypatch, READ, 2)
    b.client.send(b.fetching(max_wait_ms=5_000), 2)
    client = b.lab.connect()
    assert reset(client, (0, 0)) == [0]
    # Without a delayed copy of the first read, the coordinator itself would refuse the second.
    topic = wire.ReadStateData(topic_id=a.topic_id, partitions=(READ(leader_epoch=second_read.entry.leader_epoch),))
    client.request(wire.ReadShareGroupStateRequest(group_id="g", topics=(topic,)))

    b.lab.act(second_read.send)

    assert acquired(b.client.take().responses[0].partitions[0]) == [(0, RECORDS - 1, 1)]


def test_a_start_beyond_the_log_is_moved_back_although_the_first_attempt_fails(monkeypatch):
    lab, client, a = queue(2)
    a.leave()
    assert reset(client, (0, 10)) == [0]
    b = Sharer(lab, a.topic_id, "b").join()
    rewind = HeldRequest(monkeypatch, INITIALIZE, 1)
    b.client.send(b.fetching(max_wait_ms=5_000), 2)

    lab.act(rewind.fail)
    lab.sleep(5_000)
    b.client.take()
    fill(client, 1)

    assert b.take() == [(2, 2, 1)]


def test_an_acknowledgement_whose_write_outlasts_the_topic_fails_and_its_record_is_delivered_again(monkeypatch):
    lab, client, a = queue(1)
    a.take()
    write = HeldRequest(monkeypatch, WRITE, 1)
    a.client.send(a.acking((0, 0, ACCEPT)), 2)

    client.request(deletion("t"))
    lab.act(write.fail)
    restore(lab, "t")
    lab.sleep(RETRY_MS)

    assert a.client.take().responses[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert Sharer(lab, a.topic_id, "b").take() == [(0, 0, 1)]


PAGED = state_pages.with_ranges(StoredShare(1, 5), 0, [(at, at + 1, states.ACKNOWLEDGED, 1) for at in (1, 3, 5, 7)], 2)
FIRST, SECOND = [ShareKey(group, bytes(16), 0) for group in "ab"]


def loading_shard(*more):
    """Return a shard that has replayed two states with pages, and then these records."""
    pairs = [pair for key in (FIRST, SECOND) for pair in state_pages.records_of_change(key, None, PAGED)]
    records = [Record(offset, 0, *pair) for offset, pair in enumerate([*pairs, *more])]
    shard = coordinator_shard.ShareShard(CoordinatorMemory(1 << 20), lambda topic_id: False)
    shard.replayed(parse(build(records)), records)
    return shard


def test_a_coordinator_changes_no_state_until_all_states_have_their_pages():
    shard, out = loading_shard(), ShardOut()
    assert not shard.loaded(Budget(1), NOW, out)

    shard.handle_request(coordinator_shard.delete, FIRST, None, 1, NOW, out)

    assert [reply.body.error_code for reply in out.actions] == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]
    assert shard.loaded(Budget(1), NOW, out)
    assert shard.stored == {FIRST: PAGED, SECOND: PAGED}


def test_the_pages_of_a_deleted_state_do_not_bring_it_back():
    shard = loading_shard(states.state_record(FIRST, None))

    assert shard.loaded(Budget(100), NOW, ShardOut())
    assert shard.stored == {SECOND: PAGED}
