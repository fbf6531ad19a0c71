"""The leader's side of a partition: when records count, which waits end, and which followers it waits for."""

import attrs
import pytest

from odradek.core.base.facts import HighWatermarkMoved, IsrMember, IsrProposed
from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.config import Durability
from odradek.core.replica.leader import Leader, Wait
from odradek.core.replica.view import check_leader_epoch
from odradek.core.types import Now
from tests.core.replica.replica_bench import HERE, ME, SECOND, THIRD, Bench, state
from tests.support.exchanges import booted, create

REPLICATED = Durability.REPLICATED


def test_under_sync_the_high_watermark_waits_for_the_disk() -> None:
    bench = Bench()
    bench.append(3)
    bench.wrote()
    assert bench.leader.high_watermark == 0
    bench.synced()
    assert bench.leader.high_watermark == 3


@pytest.mark.parametrize("durability", [Durability.REPLICATED, Durability.INTERVAL])
def test_otherwise_it_moves_once_records_are_written(durability: Durability) -> None:
    bench = Bench(durability)
    bench.append(3)
    assert bench.leader.high_watermark == 0
    bench.wrote()
    assert bench.leader.high_watermark == 3


def test_a_wait_for_an_offset_already_reached_ends_at_once() -> None:
    bench = Bench()
    upto = bench.append()
    bench.wrote()
    bench.synced()
    bench.leader.wait(-1, Wait(upto, bench, 1), bench.out)
    bench.leader.wait(1, Wait(upto, bench, 2), bench.out)
    assert bench.told == [("reached", 1), ("reached", 2)]


def test_waiters_are_told_in_the_order_of_their_offsets() -> None:
    bench = Bench()
    for index in range(4):
        bench.leader.wait(-1, Wait(bench.append(), bench, index), bench.out)
    bench.wrote()
    bench.synced()
    assert bench.told == [("reached", index) for index in range(4)]


@pytest.mark.parametrize("acks", [1, -1])
def test_a_batch_sent_again_waits_for_its_own_offset_only(acks: int) -> None:
    bench = Bench(Durability.REPLICATED)
    first = bench.append()
    bench.leader.wait(acks, Wait(first, bench, 1), bench.out)
    bench.leader.wait(acks, Wait(bench.append(), bench, 2), bench.out)
    bench.leader.wait(acks, Wait(first, bench, 3), bench.out)
    bench.log.written = first
    bench.leader.moved(bench.out)
    assert bench.told == [("reached", 1), ("reached", 3)]


def test_the_high_watermark_never_moves_back() -> None:
    bench = Bench(Durability.REPLICATED)
    bench.append(3)
    bench.wrote()
    bench.log.config = attrs.evolve(bench.log.config, durability=Durability.SYNC)
    bench.leader.moved(bench.out)
    assert bench.leader.high_watermark == 3


def test_only_a_leader_that_tells_says_that_its_high_watermark_moved() -> None:
    quiet, loud = Bench(), Bench()
    loud.leader.reports_high_watermark = True
    for bench in (quiet, loud):
        bench.append()
        bench.wrote()
        bench.synced()
    assert [fact for fact in quiet.out.facts if isinstance(fact, HighWatermarkMoved)] == []
    assert HighWatermarkMoved(HERE, 1) in loud.out.facts


def test_a_wait_for_records_that_were_cut_away_ends_with_a_storage_error() -> None:
    bench = Bench()
    first, second = bench.append(), bench.append()
    bench.leader.wait(-1, Wait(first, bench, 1), bench.out)
    bench.leader.wait(-1, Wait(second, bench, 2), bench.out)
    bench.leader.appends_undone(1, bench.out)
    assert bench.told == [("KAFKA_STORAGE_ERROR", 2)]


def test_a_leader_that_fails_ends_all_waits_and_serves_nothing_more() -> None:
    bench = Bench()
    bench.leader.wait(-1, Wait(bench.append(), bench, 1), bench.out)
    bench.leader.listeners[bench] = None
    bench.leader.fail(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, bench.out)
    assert bench.told == [("UNKNOWN_TOPIC_OR_PARTITION", 1), ("poked", 3)]
    with pytest.raises(Refused):
        check_leader_epoch(bench.leader, -1)


def test_what_the_broker_writes_is_one_batch() -> None:
    lab, client = booted()
    create(client, "t")
    leader = lab.node.broker.topics["t"].leaders[0]
    out, end = Out(), leader.log.end
    assert leader.write([(None, b"a"), (b"k", b"b")], Now(lab.mono, lab.wall), out) == end + 2
    assert len([effect for effect in out.effects if type(effect).__name__ == "Append"]) == 1


# With followers ------------------------------------------------------------------------------------------------------


def led(*isr: int, **more: int) -> Bench:
    """A leader of three replicas, `replicated`, whose log holds nothing."""
    return Bench(REPLICATED, state=state(*isr), **more)


def test_under_sync_the_leader_waits_for_its_own_disk_too() -> None:
    bench = Bench(state=state(ME, SECOND))
    bench.append()
    bench.wrote()
    bench.fetches(SECOND, 1)
    assert bench.leader.high_watermark == 0
    bench.synced()
    assert bench.leader.high_watermark == 1


def begun_while_writing() -> Bench:
    """A leader that is alone in the ISR, and whose epoch began before the disk had taken its two records."""
    bench = led(ME)
    bench.append(2)
    bench.leader = Leader(HERE, "t", bench.log, state(ME, epoch=1), bench.member, 2)
    bench.leader.start(bench.now, bench.out, 0)
    return bench


def test_replicas_are_told_of_records_that_were_being_written_when_the_epoch_began() -> None:
    bench = begun_while_writing()
    assert bench.out.effects[-1].text == "replication begins with appends in flight"
    bench.leader.followers.listen(bench)
    bench.fetches(SECOND, 0)
    assert not bench.wishes
    bench.wrote()
    assert bench.told == [("poked", 3)]


def test_a_replica_joins_without_the_records_that_a_full_disk_refused_after_the_epoch_began() -> None:
    bench = begun_while_writing()
    bench.leader.appends_undone(0, bench.out)
    bench.fetches(SECOND, 0)
    assert len(bench.wishes) == 1


def test_a_new_leader_begins_at_the_high_watermark_it_followed() -> None:
    bench = led(ME, SECOND, records=5, high=3)
    assert bench.leader.high_watermark == 3
    bench.fetches(SECOND, 5)
    assert bench.leader.high_watermark == 5


def test_a_leader_that_is_alone_in_the_isr_commits_at_once() -> None:
    bench = led(ME, records=5, high=3)
    assert bench.leader.high_watermark == 5


def test_the_isr_is_another_once_the_controller_says_so() -> None:
    bench = led(ME)
    bench.fetches(SECOND, 0)
    assert bench.leader.isr == (ME,)
    bench.leader.isr_settled(bench.wishes[0], (ME, SECOND), 1, bench.now, bench.out)
    assert (bench.leader.isr, bench.leader.partition_epoch) == ((ME, SECOND), 1)
    bench.leader.apply_metadata(state(ME, partition_epoch=1), bench.now, bench.out)
    assert bench.leader.isr == (ME, SECOND)
    bench.leader.apply_metadata(state(ME, partition_epoch=2), bench.now, bench.out)
    assert bench.leader.isr == (ME,)


@pytest.mark.parametrize("by", ["answer", "metadata"])
def test_a_replica_that_caught_up_during_an_isr_change_is_in_the_next_one(by: str) -> None:
    bench = led(ME)
    bench.fetches(SECOND, 0)
    bench.fetches(THIRD, 0)
    assert len(bench.wishes) == 1
    if by == "answer":
        bench.leader.isr_settled(bench.wishes[0], (ME, SECOND), 1, bench.now, bench.out)
    else:
        bench.leader.apply_metadata(state(ME, SECOND, partition_epoch=1), bench.now, bench.out)
    assert bench.wishes[1:] == [IsrProposed(HERE, 0, 1, (IsrMember(ME, 5), IsrMember(SECOND, 7), IsrMember(THIRD, 7)))]


def test_an_answer_that_newer_metadata_overtook_changes_nothing() -> None:
    bench = led(ME)
    bench.fetches(SECOND, 0)
    bench.leader.apply_metadata(state(ME, SECOND, partition_epoch=1), bench.now, bench.out)
    bench.fetches(THIRD, 0)
    old, new = bench.wishes
    bench.leader.isr_settled(old, (ME, SECOND), 1, bench.now, bench.out)
    bench.leader.isr_refused(old, ErrorCode.INELIGIBLE_REPLICA, bench.now, bench.out)
    assert bench.leader.followers is not None
    assert bench.leader.followers.proposed_isr == (ME, SECOND, THIRD)
    bench.leader.isr_settled(new, (ME, SECOND, THIRD), 2, bench.now, bench.out)
    assert bench.leader.isr == (ME, SECOND, THIRD)


def test_an_isr_change_that_was_certainly_not_made_is_dropped() -> None:
    bench = led(ME)
    bench.fetches(SECOND, 0)
    bench.leader.isr_refused(bench.wishes[0], ErrorCode.INELIGIBLE_REPLICA, bench.now, bench.out)
    bench.brokers[SECOND].fenced = True
    bench.leader.review_isr(bench.now, bench.out)
    bench.has(1)
    assert bench.leader.high_watermark == 1


@pytest.mark.parametrize("code", [ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.FENCED_LEADER_EPOCH])
def test_where_the_controller_knows_more_the_maximal_isr_holds_until_the_metadata_comes(code: ErrorCode) -> None:
    bench = led(ME)
    bench.fetches(SECOND, 0)
    bench.leader.isr_refused(bench.wishes[0], code, bench.now, bench.out)
    bench.has(1)
    assert (bench.leader.high_watermark, len(bench.wishes)) == (0, 1)
    bench.brokers[SECOND].fenced = True
    bench.leader.apply_metadata(state(ME, partition_epoch=1), bench.now, bench.out)
    assert bench.leader.high_watermark == 1


@pytest.mark.parametrize(
    ("node", "more", "code"),
    [
        (SECOND, {"current_leader_epoch": 3}, ErrorCode.FENCED_LEADER_EPOCH),
        (SECOND, {"current_leader_epoch": 5}, ErrorCode.UNKNOWN_LEADER_EPOCH),
        (SECOND, {"current_leader_epoch": -1}, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (SECOND, {"broker_epoch": 6}, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (9, {}, ErrorCode.UNKNOWN_LEADER_EPOCH),
    ],
)
def test_a_replica_with_another_leader_or_broker_epoch_is_refused(node: int, more: dict, code: ErrorCode) -> None:
    bench = Bench(REPLICATED, state=state(ME, SECOND, epoch=4))
    bench.has(1)
    with pytest.raises(Refused) as caught:
        bench.fetches(node, 1, 4, **more)
    assert caught.value.code is code
    assert bench.leader.high_watermark == 0


def test_a_partition_with_one_replica_has_no_followers() -> None:
    bench = Bench()
    with pytest.raises(Refused):
        bench.fetches(SECOND, 0)
    bench.leader.review_isr(bench.now, bench.out)
    assert bench.wishes == []


def test_after_a_full_disk_took_its_first_records_the_epoch_begins_anew() -> None:
    bench = Bench(REPLICATED, state=state(ME, SECOND, epoch=4), records=1)
    bench.append()
    bench.log.truncate(1, bench.now, bench.out)
    bench.leader.appends_undone(1, bench.out)
    assert bench.log.end_of_epoch(4) == (4, 1)


def test_no_fetch_waits_for_acknowledged_records_that_a_full_disk_has_undone() -> None:
    bench = Bench()
    kept = bench.append(2)
    bench.wrote()
    bench.leader.record_early_ack(bench.append(3))

    bench.log.truncate(kept, bench.now, bench.out)
    bench.leader.appends_undone(kept, bench.out)

    assert bench.member.acked_uncommitted == {bench.leader: kept}
    bench.synced()
    assert bench.member.acked_uncommitted == {}


@pytest.mark.parametrize(("removing", "minimum"), [((), 2), ((SECOND,), 1)])
def test_a_derived_minimum_rises_with_the_response_that_completes_a_reassignment(removing, minimum) -> None:
    """The metadata has not arrived yet. A reassignment that also removes a replica is not complete with it."""
    bench = Bench(state=state(ME, SECOND)._replace(adding=(THIRD,), removing=removing), min_isr=None)
    bench.fetches(THIRD, 0)
    assert bench.leader.min_isr == 1

    bench.leader.isr_settled(bench.wishes[-1], (ME, SECOND, THIRD), 1, bench.now, bench.out)

    assert bench.leader.min_isr == minimum
