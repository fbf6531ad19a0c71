"""Offsets in transactions."""

from random import Random

import pytest

from odradek.core.effects import Read
from odradek.core.errors import ErrorCode as E
from odradek.core.features.groups.key import GROUPS
from odradek.core.limits import Limits
from odradek.core.wire.transactions import TxnOffsetCommitRequestTopic
from tests.support.exchanges import commit, committed, coordinating, create, deletion, find, join_alone, offset_fetching
from tests.support.transacting import Transactor, another, release_appends, restarted, with_producer
from tests.support.trash import empty


def stable(p: Transactor) -> tuple[int, int]:
    request = offset_fetching("g", "t")
    request.require_stable = True
    found = p.request(request, 9).groups[0].topics[0].partitions[0]
    return found.error_code, found.committed_offset


@pytest.mark.parametrize("v2", [False, True])
@pytest.mark.parametrize(("outcome", "offset"), [(True, 7), (False, 3)])
def test_an_offset_is_unstable_until_its_transaction_ends(v2: bool, outcome: bool, offset: int) -> None:
    lab, p = with_producer(v2)
    find(p.client, "g")
    commit(p.client, "g", "t", 3)
    assert p.offset(7) == 0
    lab = restarted(lab, p)
    assert (committed(p.client, "g", "t").committed_offset, stable(p)) == (3, (E.UNSTABLE_OFFSET_COMMIT, -1))
    p.end(outcome)
    assert stable(p) == (0, offset)
    restarted(lab, p)
    assert stable(p) == (0, offset)


def test_the_offsets_of_a_member_that_lost_its_partitions_are_rejected() -> None:
    _, p = with_producer()
    assert p.offset(1, member_id="m", generation_id=1) == E.ILLEGAL_GENERATION
    member, generation = join_alone(p.client, "g")
    assert p.offset(1, member_id=member, generation_id=generation - 1) == E.ILLEGAL_GENERATION
    assert p.offset(1, member_id="other", generation_id=generation) == E.UNKNOWN_MEMBER_ID
    assert stable(p) == (0, -1)
    assert p.offset(1, member_id=member, generation_id=generation) == p.offset(1, version=0) == 0


def test_offsets_outside_of_the_transaction_are_rejected() -> None:
    lab, p = with_producer()
    assert p.offset(1, add=False) == E.COORDINATOR_NOT_AVAILABLE
    find(p.client, "g")
    assert p.offset(1, add=False) == E.INVALID_TXN_STATE
    assert p.offset(1, add=False, version=4) == E.TRANSACTION_ABORTABLE
    assert p.offset(1, index=2) == E.UNKNOWN_TOPIC_OR_PARTITION
    another(lab, "x")
    assert p.offset(1, add=False) == E.INVALID_PRODUCER_EPOCH
    assert GROUPS.of(lab.node.broker).memory_budget.used == 0


def test_a_new_topic_does_not_get_the_open_offsets_of_a_deleted_one() -> None:
    lab, p = with_producer()
    p.offset(5)
    p.client.request(deletion("t"))
    create(p.client, "t")
    p.end()
    assert stable(p) == (0, 0)
    empty(lab, "t")
    lab.sleep(100)
    assert stable(p) == (0, 0)
    assert list(GROUPS.of(lab.node.broker).host_of("g").shard.stored_groups.offsets_of("g")) == [("t", 0)]


def test_an_offset_does_not_expire_under_an_open_transaction() -> None:
    lab, p = with_producer(config={"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000"})
    p.init(timeout_ms=200_000)
    find(p.client, "g")
    commit(p.client, "g", "t", 3)
    p.offset(5)
    lab.sleep(100_000)
    p.end()
    assert stable(p) == (0, 5)


def test_refused_records_leave_the_open_offset_as_it_was() -> None:
    lab, p = with_producer()
    p.offset(5)
    log = GROUPS.of(lab.node.broker).hosts[0].leader.log
    log.cutting += 1
    assert p.offset(6) == commit(p.client, "g", "t", 7) == E.NOT_COORDINATOR
    log.cutting -= 1
    p.end()
    assert stable(p) == (0, 5)


@pytest.mark.parametrize("seed", range(3))
def test_the_last_written_offset_that_took_effect_wins_through_restatements(seed: int) -> None:
    rng, (lab, first) = Random(seed), with_producer(limits=Limits(shard_history_min=5))
    offered = {first: {}, another(lab, "y"): {}}
    find(first.client, "g")
    expected = [-1, -1]
    for offset in range(150):
        p, index, chance = rng.choice(list(offered)), rng.randrange(2), rng.random()
        if chance < 0.04:
            lab = restarted(lab, *offered)
            lab.sleep(100)
        elif chance < 0.15:
            assert commit(p.client, "g", "t", offset, index) == 0
            expected[index] = offset
        elif chance < 0.6 and offered[p]:
            assert p.end(chance < 0.45) == 0
            for at, value in offered[p].items() if chance < 0.45 else ():
                expected[at] = max(expected[at], value)
            offered[p].clear()
        else:
            assert p.offset(offset, index) == 0
            offered[p][index] = offset
        assert [committed(p.client, "g", "t", at).committed_offset for at in (0, 1)] == expected
    assert all(coordinator.hosts[0].history.since.start > 0 for coordinator in lab.node.broker.coordinators.values())


def test_version_6_names_topics_by_id_and_an_unknown_group_by_its_own_code() -> None:
    lab, p = with_producer(v2=True)
    assert p.client.request(coordinating("g", 6, 0)).coordinators[0].error_code == 0
    known, unknown = lab.node.broker.topics["t"].id, b"u" * 16

    def commit(*ids: bytes, **member: int) -> list[tuple[bytes, int]]:
        request, _ = p.committing(5, **member)
        parts = request.topics[0].partitions
        request.topics = tuple(
            TxnOffsetCommitRequestTopic(topic_id=producer_id, partitions=parts) for producer_id in ids
        )
        return [(bytes(topic.topic_id), topic.partitions[0].error_code) for topic in p.request(request, 6).topics]

    assert commit(known, generation_id=3) == [(known, E.GROUP_ID_NOT_FOUND)]
    assert p.offset(5, generation_id=3) == E.ILLEGAL_GENERATION
    assert commit(unknown, known) == [(unknown, E.UNKNOWN_TOPIC_ID), (known, 0)]
    assert p.end() == 0
    assert GROUPS.of(lab.node.broker).host_of("g").shard.stored_groups.offsets_of("g")["t", 0].offset == 5


@pytest.mark.parametrize("v2", [False, True])
def test_a_group_coordinator_that_loads_stores_no_offset_of_a_transaction(v2: bool) -> None:
    lab, p = with_producer(v2)
    find(p.client, "g")
    commit(p.client, "g", "t", 3)
    lab.hold = lambda effect: isinstance(effect, Read)
    lab.act(GROUPS.of(lab.node.broker).hosts[0].load)
    assert p.offset(7) == E.COORDINATOR_LOAD_IN_PROGRESS
    release_appends(lab)
    assert stable(p) == (0, 3)
    assert (p.offset(7), p.end(), stable(p)) == (0, 0, (0, 7))
