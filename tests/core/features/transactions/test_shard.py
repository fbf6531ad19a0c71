"""The coordinator of transactions in a node: commits, waiting, time, restarts, refusals."""

import pytest

from odradek.core.coordinator.out import Budget
from odradek.core.effects import Append
from odradek.core.errors import ErrorCode as E
from odradek.core.features.transactions import shard as shard_module
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.schema import TxnState
from odradek.core.features.transactions.service import MARKER_WAIT_MS
from tests.support.exchanges import coordinating, produced
from tests.support.transacting import (
    STATE,
    TIMEOUT_MS,
    another,
    hold_appends,
    release_appends,
    restarted,
    shard,
    visible,
    with_idle_ids,
    with_producer,
)


def test_an_outcome_that_is_committed_late_is_neither_told_nor_marked_before() -> None:
    lab, p = with_producer()
    p.write(b"a")
    hold_appends(lab, STATE)
    for _ in range(2):
        p.client.send(*p.ending())
        lab.sleep(5_000)
        assert (p.client.take().error_code, visible(p.client)) == (E.COORDINATOR_NOT_AVAILABLE, [])
        assert shard(lab).shown("x", committed=True).state is TxnState.ONGOING
    release_appends(lab)
    assert (visible(p.client), p.end()) == ([b"a"], 0)


def test_a_transaction_after_another_takes_four_syncs() -> None:
    lab, p = with_producer()
    for _ in range(2):
        lab.syncs.clear()
        p.write(b"a")
        p.end()
    assert len(lab.syncs) == 4


def test_the_next_coordinator_sends_the_markers() -> None:
    lab, p = with_producer()
    p.write(b"a")
    hold_appends(lab, STATE)
    p.client.send(*p.ending())
    lab = restarted(lab, p)
    lab.sleep(100)
    assert (visible(p.client), shard(lab).entries["x"].state) == ([b"a"], TxnState.COMPLETE_COMMIT)


def test_the_next_coordinator_sends_no_marker_before_it_has_committed_a_record() -> None:
    lab, p = with_producer()
    p.write(b"a")
    p.end()
    host, data = TRANSACTIONS.of(lab.node.broker).shards.hosts[0], lab.node.broker.leader_of("t", 0).log
    host.leader.log.cutting += 1
    lab.act(host.load)
    lab.sleep(1_000)
    assert data.end == 2
    host.leader.log.cutting -= 1
    lab.sleep(1_000)
    assert (data.end, shard(lab).entries["x"].state) == (3, TxnState.COMPLETE_COMMIT)


@pytest.mark.parametrize("v2", [False, True])
def test_a_transaction_times_out_from_its_start_and_its_producer_may_begin_again(v2: bool) -> None:
    lab, p = with_producer(v2)
    p.write(b"a")
    lab = restarted(lab, p)
    lab.sleep(TIMEOUT_MS - 1)
    p.write(b"a", 1)
    lab.sleep(1)
    assert lab.noted("transaction timed out")
    assert (p.produce(b"b"), p.end()) == (E.INVALID_PRODUCER_EPOCH, E.PRODUCER_FENCED)
    assert (p.end(False) if v2 else p.init()) == 0
    p.write(b"c")
    p.end()
    assert visible(p.client) == [b"c"]


@pytest.mark.parametrize("recovery", ["abort", "init"])
@pytest.mark.parametrize("has_moved", [False, True], ids=["same coordinator", "next coordinator"])
def test_a_commit_after_the_timeout_fails_as_fenced_and_its_producer_recovers(has_moved: bool, recovery: str) -> None:
    lab, p = with_producer(v2=True)
    p.write(b"a")
    lab.sleep(TIMEOUT_MS)
    if has_moved:
        lab = restarted(lab, p)

    assert [p.end(), p.end()] == [E.PRODUCER_FENCED] * 2
    assert (p.end(False) if recovery == "abort" else p.init()) == 0
    p.write(b"b")
    assert (p.end(), visible(p.client)) == (0, [b"b"])


def test_an_abort_with_the_epoch_of_a_committed_transaction_stays_invalid() -> None:
    _, p = with_producer(v2=True)
    p.write(b"a")
    abort = p.ending(False)
    assert p.end() == 0

    p.client.send(*abort)
    assert p.client.take().error_code == E.INVALID_TXN_STATE


def test_an_idle_id_expires_and_returns_with_another_producer_id() -> None:
    lab, p = with_producer(config={"transactional.id.expiration.ms": "1000"})
    p.write(b"a")
    lab.sleep(2_000)
    assert p.end() == 0
    lab.sleep(2_000)
    assert shard(lab).context.idle_budget.used == 0
    restarted(lab, p)
    before = p.pair
    assert p.add(0) == [E.INVALID_PRODUCER_ID_MAPPING]
    assert p.init() == 0
    assert p.pair[0] != before[0]


def test_many_ids_expire_in_slices_and_each_in_its_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_module, "SLICE_IDS", 10)
    lab, _ = with_producer(config={"transactional.id.expiration.ms": "10000"})
    with_idle_ids(lab, [f"job-{n}" for n in range(45)])
    lab.sleep(5_000)
    with_idle_ids(lab, ["job-0", "job-45"])
    lab.sleep(5_100)
    assert sorted(shard(lab).entries) == ["job-0", "job-45"]
    counts = [note.fields["count"] for note in lab.notes if note.text == "transactional id expired"]
    assert (sum(counts), max(counts)) == (45, 10)
    lab.sleep(5_000)
    assert (len(shard(lab).entries), shard(lab).uncommitted, shard(lab).deadline) == (0, {}, None)


def test_ids_are_restated_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_module, "SLICE_IDS", 4)
    lab, _ = with_producer()
    with_idle_ids(lab, [f"job-{n}" for n in range(9)])
    slices = [shard(lab).restate(first, Budget(100)) for first in (True, False, False)]
    assert [(len(records), whole) for records, whole in slices] == [(4, False), (4, False), (2, True)]
    assert len({key for records, _ in slices for key, _ in records}) == 10


def test_refused_records_change_nothing_and_the_id_goes_on() -> None:
    lab, p = with_producer()
    log = lab.node.broker.leader_of(STATE, 0).log
    p.write(b"a")
    for refused, then in ((p.end, p.end), (lambda: p.add(1)[0], lambda: lab.sleep(1_000))):
        before = dict(shard(lab).entries)
        log.cutting += 1
        assert refused() == E.NOT_COORDINATOR
        lab.sleep(1_000)
        log.cutting -= 1
        assert (shard(lab).entries, shard(lab).uncommitted) == (before, {})
        then()
    assert (visible(p.client), shard(lab).entries["x"].state) == ([b"a"], TxnState.COMPLETE_COMMIT)


@pytest.mark.parametrize("prepared", [False, True])
def test_a_coordinator_rests_while_a_full_disk_refuses_its_own_records(prepared: bool) -> None:
    lab, p = with_producer()
    p.write(b"a")
    if prepared:
        p.end()
    else:
        lab.sleep(TIMEOUT_MS - 1)
    directory = TRANSACTIONS.of(lab.node.broker).shards.hosts[0].leader.log.name
    tried = []

    def full(effect):
        if not (isinstance(effect, Append) and effect.file.startswith(directory)):
            return None
        tried.append(effect)
        assert len(tried) <= 12
        return "ENOSPC"

    lab.fail = full
    lab.sleep(5_000)
    assert len(tried) > 2
    lab.fail = lambda effect: None
    lab.sleep(2_000)
    assert shard(lab).entries["x"].state is (TxnState.COMPLETE_COMMIT if prepared else TxnState.COMPLETE_ABORT)


@pytest.mark.parametrize("offsets", [False, True])
def test_a_writer_of_version_2_is_told_that_the_last_transaction_has_not_ended(offsets: bool) -> None:
    lab, p = with_producer(v2=True)
    assert p.client.request(coordinating("g", 6, 0)).coordinators[0].error_code == 0
    p.write(b"a")
    hold_appends(lab, "t")
    assert p.end() == 0
    p.client.send(*(p.committing(1) if offsets else p.producing(b"b", 1)))
    lab.sleep(MARKER_WAIT_MS)
    answer = p.client.take()
    assert (answer.topics[0].partitions[0] if offsets else produced(answer)).error_code == E.CONCURRENT_TRANSACTIONS


def test_an_id_that_begins_a_transaction_while_its_family_expires_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_module, "SLICE_IDS", 1)
    lab, _ = with_producer(config={"transactional.id.expiration.ms": "10000"})
    producers = [another(lab, f"job-{n}") for n in range(3)]
    lab.sleep(10_000)
    assert len(shard(lab).entries) == 2
    producers[1].write(b"a")
    lab.sleep(100)
    assert list(shard(lab).entries) == ["job-1"]
    assert (producers[1].end(), visible(lab.connect())) == (0, [b"a"])


def test_a_coordinator_that_loads_while_its_clock_is_in_doubt_gives_a_transaction_its_whole_timeout() -> None:
    lab, p = with_producer()
    p.write(b"a")
    lab.wall += 1_000 * TIMEOUT_MS
    lab.act(TRANSACTIONS.of(lab.node.broker).shards.hosts[0].load)
    lab.sleep(TIMEOUT_MS - 1)
    assert shard(lab).entries["x"].state is TxnState.ONGOING
    lab.sleep(1)
    assert lab.noted("transaction timed out")
