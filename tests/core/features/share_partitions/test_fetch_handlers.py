"""ShareFetch and ShareAcknowledge: who gets which record, and what an acknowledgement does to it."""

import attrs
import pytest

from odradek.core import effects as ef
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.events import InputEnded
from odradek.core.features.share_partitions import fetch_handlers
from odradek.core.features.share_partitions.fetch_handlers import ShareCall
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.partition import SharePartition, SharePartitionState
from odradek.core.limits import Limits
from odradek.core.node import Node
from odradek.core.wire.share import ForgottenTopic, ShareGroupHeartbeatRequest
from tests.support.exchanges import (
    altering,
    batch,
    coordinating,
    create,
    creation,
    delete_records,
    deletion,
    produce,
    production,
)
from tests.support.lab import Client, Lab
from tests.support.secured import as_user, limit
from tests.support.sharing import (
    ACCEPT,
    GAP,
    REJECT,
    RELEASE,
    RENEW,
    SMALL,
    Sharer,
    acquired,
    configure,
    delivered,
    fill,
    positions,
    queue,
)
from tests.support.two_clusters import ready_cluster

EXACT = {"share_acquire_mode": 1}


def other(member: Sharer, name: str = "b") -> Sharer:
    return Sharer(member.lab, member.topic_id, name)


def restarted(member: Sharer) -> Sharer:
    """A new member at a node that was killed and started again."""
    return Sharer(Lab(member.lab.files, config=SMALL).boot(), member.topic_id, "again")


def test_two_members_of_one_partition_get_different_records():
    _, client, a = queue(3, 3, 3)
    b = other(a)

    data = a.fetch(max_records=3)

    assert (acquired(data), delivered(data)) == ([(0, 2, 1)], [b"v0", b"v1", b"v2"])
    assert b.take() == [(3, 8, 1)]
    assert a.take((0, 2, ACCEPT)) == []
    assert positions(client) == {("t", 0): (3, 6)}


def test_a_fetch_is_rounded_up_to_a_batch_unless_it_limits_records():
    _, _, a = queue(3, 3, 3, 3)
    assert a.take(max_records=4) == [(0, 5, 1)]
    assert a.take(max_records=4, **EXACT) == [(6, 9, 1)]
    assert a.take(max_records=4, **EXACT) == [(10, 11, 1)]


def test_max_bytes_gives_at_least_one_batch():
    _, _, a = queue(3, 3)
    assert a.take(max_bytes=1) == [(0, 2, 1)]


def test_only_released_records_come_again_and_the_lag_counts_the_unfinished():
    _, client, a = queue(5)
    a.take()

    assert a.ack((0, 4, ACCEPT, RELEASE, REJECT, GAP, RELEASE)) == 0

    assert positions(client) == {("t", 0): (1, 2)}
    assert other(a).take() == [(1, 1, 2), (4, 4, 2)]


def test_a_record_is_archived_after_its_last_delivery_and_travels_alone_before():
    _, client, a = queue(8, share_retry_backoff_ms="0")
    seen = []
    while ranges := a.take():
        ((first, last, count),) = ranges
        seen.append((first, last, count))
        a.ack((first, last, RELEASE if first == 0 else ACCEPT))
    assert [entry for entry in seen if entry[0] == 0] == [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5)]
    assert positions(client) == {("t", 0): (8, 0)}


def test_an_expired_lock_gives_the_records_to_a_member_that_waits():
    lab, _, a = queue(2)
    b = other(a)
    a.take()
    b.client.send(b.fetching(max_wait_ms=40_000), 2)
    lab.sleep(29_999)
    assert not b.client.responses_waiting()

    lab.sleep(1)

    assert acquired(b.client.take().responses[0].partitions[0]) == [(0, 1, 2)]
    assert a.ack((0, 1, ACCEPT)) == ErrorCode.INVALID_RECORD_STATE


def test_a_renewed_lock_lasts_its_whole_time_again():
    lab, client, a = queue(2)
    a.take()
    lab.sleep(20_000)
    assert a.ack((0, 0, RENEW)) == 0
    lab.sleep(20_000)
    assert other(a).take() == [(1, 1, 2)]
    configure(client, share_renew_acknowledge_enable="false")
    assert a.ack((0, 0, RENEW)) == ErrorCode.INVALID_RECORD_STATE
    assert a.ack((0, 0, ACCEPT)) == 0


@pytest.mark.parametrize(
    ("acks", "code"),
    [
        ([(0, 0, ACCEPT), (3, 3, ACCEPT)], ErrorCode.INVALID_RECORD_STATE),
        ([(0, 9, ACCEPT)], ErrorCode.INVALID_REQUEST),
        ([(0, 1, ACCEPT), (1, 2, ACCEPT)], ErrorCode.INVALID_REQUEST),
        ([(0, 2, ACCEPT, ACCEPT)], ErrorCode.INVALID_REQUEST),
        ([(0, 2)], ErrorCode.INVALID_REQUEST),
        ([(2, 0, ACCEPT)], ErrorCode.INVALID_REQUEST),
        ([(0, 2, 5)], ErrorCode.INVALID_REQUEST),
    ],
)
def test_one_bad_acknowledgement_changes_nothing(acks, code):
    _, _, a = queue(3, 3)
    a.take(max_records=3)
    other(a).take()
    assert a.ack(*acks) == code
    assert a.ack((0, 2, ACCEPT)) == 0


@pytest.mark.parametrize("how", ["closes", "disconnects"])
def test_the_end_of_a_session_releases_its_records(how):
    _, _, a = queue(3)
    a.take()
    if how == "closes":
        assert a.ack((0, 0, ACCEPT), epoch=-1) == 0
    else:
        a.ack((0, 0, ACCEPT))
        a.client.close()
    assert other(a).take() == [(1, 2, 2)]


def test_a_session_takes_its_requests_in_order():
    lab, _, a = queue(1, config={"group.share.max.share.sessions": "1"})
    assert a.ack(epoch=1) == ErrorCode.SHARE_SESSION_NOT_FOUND
    assert a.ack(epoch=0) == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert a.client.request(a.fetching((0, 0, ACCEPT), epoch=0), 2).error_code == ErrorCode.INVALID_REQUEST
    a.take(epoch=0)
    assert a.ack(epoch=2) == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert a.ack((0, 0, ACCEPT), epoch=1) == 0
    b = other(a)
    b.client.send(b.fetching(max_wait_ms=300), 2)
    assert not b.client.responses_waiting()
    lab.sleep(300)
    assert b.client.take().error_code == ErrorCode.SHARE_SESSION_LIMIT_REACHED


def test_a_forgotten_partition_is_acknowledged_and_not_fetched():
    _, _, a = queue(2, 2)
    a.take(max_records=2)
    assert a.take((0, 1, ACCEPT), forgotten_topics_data=(ForgottenTopic(topic_id=a.topic_id, partitions=(0,)),)) == []


def test_waiting_members_get_new_records_in_turns():
    _, client, a = queue()
    b = other(a)
    for member in (a, b):
        member.client.send(member.fetching(max_wait_ms=500), 2)
    fill(client, 1)
    assert acquired(a.client.take().responses[0].partitions[0]) == [(0, 0, 1)]
    a.client.send(a.fetching((0, 0, ACCEPT), max_wait_ms=500), 2)
    fill(client, 1)
    assert acquired(b.client.take().responses[0].partitions[0]) == [(1, 1, 1)]


def test_a_fetch_waits_for_min_bytes():
    _, client, a = queue(1)
    a.client.send(a.fetching(max_wait_ms=500, min_bytes=200), 2)
    assert not a.client.responses_waiting()
    fill(client, 20)
    assert acquired(a.client.take().responses[0].partitions[0]) == [(0, 20, 1)]


@pytest.mark.parametrize("limit", [{"max_bytes": 150}, {"max_records": 3}], ids=str)
def test_a_fetch_whose_response_is_full_does_not_wait_for_min_bytes(limit):
    _, client, a = queue(1)
    a.client.send(a.fetching(max_wait_ms=500, min_bytes=100_000, **limit), 2)
    assert not a.client.responses_waiting()
    fill(client, 1, 1)
    assert acquired(a.client.take().responses[0].partitions[0])[0][0] == 0


def test_no_partition_of_a_session_is_starved():
    lab, client, _ = queue()
    topic_id = create(client, "u", 2)
    for index in (0, 0, 1, 1):
        produce(client, "u", batch(b"v"), index)
    member = Sharer(lab, topic_id, "b", indexes=(0, 1)).join("u")
    answers = [member.client.request(member.fetching(max_records=1), 2).responses[0] for _ in range(4)]
    assert [it.partition_index for response in answers for it in response.partitions if it.acquired_records] == [
        0,
        1,
        0,
        1,
    ]


def test_locks_are_bounded_and_one_slow_record_does_not_stop_the_others():
    _, _, a = queue(*[50] * 6, share_partition_max_record_locks="100")
    assert a.take() == [(0, 99, 1)]
    assert a.take() == []
    assert a.take((1, 99, ACCEPT), **EXACT) == [(100, 198, 1)]


def test_a_node_without_room_delivers_a_few_records_and_gets_its_memory_back():
    lab, _, a = queue(100, limits=attrs.evolve(Limits(), share_bytes_total=5_000))
    assert a.take() == [(0, 15, 1)]
    assert a.take((0, 15, ACCEPT)) == [(16, 31, 1)]
    a.leave()
    shares = SHARE_PARTITIONS.of(lab.node.broker)
    assert (shares.memory_budget.used, shares.partitions, shares.sessions.entries) == (0, {}, 0)


def test_acknowledgements_and_delivery_counts_survive_a_kill():
    _, _, a = queue(5)
    a.take()
    a.ack((0, 3, ACCEPT, RELEASE, ACCEPT, REJECT))
    assert restarted(a).take() == [(1, 1, 2), (4, 4, 1)]


def test_an_acknowledgement_is_answered_only_when_it_is_synced():
    lab, _, a = queue(2)
    a.take()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    a.client.send(a.acking((0, 1, ACCEPT)), 2)
    lab.sleep(100)
    assert not a.client.responses_waiting()
    lab.hold = lambda effect: False
    lab.release()
    assert a.client.take().responses[0].partitions[0].error_code == 0


def test_a_group_that_began_at_the_end_does_not_begin_again_after_a_kill():
    _, client, a = queue(3, share_auto_offset_reset="latest")
    assert a.take() == []
    fill(client, 2)
    assert restarted(a).take() == [(3, 4, 1)]


def test_a_group_can_begin_at_an_age():
    lab, client, a = queue(share_auto_offset_reset="by_duration:PT1M")
    for age_ms in (120_000, 30_000, 0):
        produce(client, "t", batch(b"v", ts=lab.wall - age_ms))
    assert a.take() == [(1, 2, 1)]


def test_deleted_records_are_skipped_and_their_holder_may_still_accept_them():
    _, client, a = queue(2, 2, 2, 2)
    a.take(max_records=4)
    a.ack((2, 3, RELEASE))
    delete_records(client, "t", 7)
    assert other(a).take() == [(7, 7, 1)]
    assert a.ack((0, 1, ACCEPT)) == 0
    assert positions(client) == {("t", 0): (7, 1)}


def test_a_fetch_that_waits_is_told_when_its_topic_is_deleted():
    _, client, a = queue()
    a.client.send(a.fetching(max_wait_ms=500), 2)
    client.request(deletion("t"))
    assert a.client.take().responses[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert a.fetch().error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_a_group_that_was_never_assigned_the_partition_gets_nothing():
    lab, _, a = queue(2)
    assert Sharer(lab, a.topic_id, group="other").fetch().error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_limit_that_is_lowered_holds_for_released_records():
    _, client, a = queue(1)
    for _ in range(2):
        a.take()
        a.ack((0, 0, RELEASE))
    configure(client, share_delivery_count_limit="2")
    assert a.take() == []


def test_a_member_is_held_to_its_consumer_byte_rate():
    _, client, a = queue(*[100] * 10)
    limit(client, {"user": "app"}, consumer_byte_rate=10)
    as_user(a.client)

    answer = a.client.request(a.fetching(), 2)

    assert acquired(answer.responses[0].partitions[0]) == [(0, 99, 1)]
    assert answer.throttle_time_ms > 0


def test_a_fetch_of_many_partitions_does_not_look_at_all_for_each_that_is_loaded(monkeypatch):
    lab, client, _ = queue()
    a = Sharer(lab, create(client, "wide", 200), "b", indexes=tuple(range(200))).join("wide")
    looks, find_records = [], ShareCall._find_records
    monkeypatch.setattr(ShareCall, "_find_records", lambda *arguments: looks.append(1) or find_records(*arguments))

    a.client.send(a.fetching(), 2)
    lab.sleep(100)

    assert not any(partition_response.error_code for partition_response in a.client.take().responses[0].partitions)
    assert [share_partition.state for share_partition in SHARE_PARTITIONS.of(lab.node.broker).partitions.values()] == [
        SharePartitionState.ACTIVE
    ] * 200
    assert len(looks) < 20


def wide(count: int, **limits) -> tuple[Lab, Client, Sharer]:
    """A member that has loaded all partitions of the topic `wide`."""
    lab, client, _ = queue(limits=Limits(**limits))
    member = Sharer(lab, create(client, "wide", count), "b", indexes=tuple(range(count)))
    member.beat("wide", epoch=0)
    lab.sleep(1_000)
    assert served(member) == []
    return lab, client, member


def served(member: Sharer, request=None) -> list[int]:
    """The partitions from which a fetch gets records."""
    member.client.send(request or member.fetching(), 2)
    member.lab.sleep(100)
    rows = member.client.take().responses[0].partitions
    assert not any(
        partition_response.error_code or partition_response.acknowledge_error_code for partition_response in rows
    )
    return [partition_response.partition_index for partition_response in rows if partition_response.acquired_records]


@pytest.mark.parametrize("method", ["next_acquirable", "acknowledge", "release"])
def test_a_session_of_many_partitions_is_served_in_many_steps(method, monkeypatch):
    monkeypatch.setattr(fetch_handlers, "PAGE_MAX", 10)
    lab, client, a = wide(120, work_per_turn=200)
    calls, step, act = [0], Node.step, getattr(SharePartition, method)
    for index in range(120):
        produce(client, "wide", batch(b"v"), index)

    def counted(*arguments):
        calls[-1] += 1
        return act(*arguments)

    monkeypatch.setattr(Node, "step", lambda *arguments: calls.append(0) or step(*arguments))
    monkeypatch.setattr(SharePartition, method, counted)
    assert sorted(index for some in iter(lambda: served(a), []) for index in some) == list(range(120))
    request = a.fetching((0, 0, ACCEPT))
    for partition in request.topics[0].partitions[:119]:
        partition.acknowledgement_batches = request.topics[0].partitions[0].acknowledgement_batches
    assert served(a, request) == []
    a.client.close()
    lab.sleep(100)

    assert 0 < max(calls) <= 50
    assert (SHARE_PARTITIONS.of(lab.node.broker).partitions, SHARE_PARTITIONS.of(lab.node.broker).sessions.entries) == (
        {},
        0,
    )
    assert served(Sharer(lab, a.topic_id, "c", indexes=a.indexes)) == [119]


def test_a_fetch_that_waits_gets_a_record_of_its_last_page(monkeypatch):
    monkeypatch.setattr(fetch_handlers, "PAGE_MAX", 10)
    _, client, a = wide(35)
    a.client.send(a.fetching(max_wait_ms=500, min_bytes=10_000), 2)
    assert not a.client.responses_waiting()
    produce(client, "wide", batch(b"v"), 34)
    assert acquired(a.client.take().responses[0].partitions[34]) == [(0, 0, 1)]


def test_a_member_keeps_what_it_acquires_while_its_last_session_is_let_go():
    lab, client, a = wide(60, work_per_turn=200)
    produce(client, "wide", batch(b"v"), 59)
    again = Sharer(lab, a.topic_id, a.name, indexes=(59,))
    lab.gives_turns = False
    a.client.close()
    lab.mono += 1
    again.client.send(again.fetching(), 2)
    lab.gives_turns = True
    lab.sleep(100)
    assert acquired(again.client.take().responses[0].partitions[0]) == [(0, 0, 1)]
    assert again.ack((0, 0, ACCEPT)) == 0


def test_pipelined_requests_take_effect_in_their_order_although_the_first_waits():
    lab, client, a = queue()
    for request in (a.fetching(max_wait_ms=500), a.acking((0, 0, RELEASE)), a.fetching(), a.acking((0, 0, ACCEPT))):
        a.client.send(request, 2)
    assert not a.client.responses_waiting()

    fill(client, 1)
    lab.sleep(100)

    rows = [a.client.take().responses[0].partitions[0] for _ in range(4)]
    assert [row.error_code for row in rows] == [0] * 4
    assert [acquired(row) for row in rows[::2]] == [[(0, 0, 1)], [(0, 0, 2)]]
    assert positions(client) == {("t", 0): (1, 0)}


def holding_the_last(count: int) -> tuple[Lab, Sharer]:
    """A member that holds the one record of its last partition.  The end of its session takes several turns."""
    lab, client, member = wide(count, work_per_turn=200)
    produce(client, "wide", batch(b"v"), count - 1)
    assert served(member) == [count - 1]
    lab.gives_turns = False
    lab.mono += 1
    return lab, member


def test_a_pipelined_acknowledgement_does_not_overtake_one_that_takes_turns():
    lab, a = holding_the_last(60)
    a.indexes = a.indexes[::-1]
    long = a.fetching((0, 0, ACCEPT))
    long.topics[0].partitions = long.topics[0].partitions[::-1]
    a.client.send(long, 2)
    assert not a.client.responses_waiting()
    lab.mono += 1

    a.client.send(a.acking((0, 0, RELEASE)), 2)
    lab.gives_turns = True
    lab.sleep(100)

    assert a.client.take().responses[0].partitions[59].acknowledge_error_code == 0
    assert a.client.take().responses[0].partitions[0].error_code == ErrorCode.INVALID_RECORD_STATE


@pytest.mark.parametrize("name", ["b", "c"], ids=["same member", "another member"])
def test_a_pipelined_fetch_does_not_overtake_the_end_of_a_wide_session(name):
    lab, a = holding_the_last(120)
    successor = Sharer(lab, a.topic_id, name, indexes=(119,))

    a.client.send(a.acking(epoch=-1), 2)
    a.client.send(successor.fetching(), 2)
    lab.gives_turns = True
    lab.sleep(100)

    assert a.client.take().error_code == 0
    assert acquired(a.client.take().responses[0].partitions[0]) == [(0, 0, 2)]


def test_a_member_whose_input_has_ended_releases_its_records_at_once_and_acquires_no_more():
    lab, client, a = queue(3)
    assert a.take() == [(0, 2, 1)]
    a.client.send(a.fetching(max_wait_ms=5000), 2)

    lab.feed(InputEnded(a.client.conn))
    fill(client, 2)

    assert other(a).take() == [(0, 2, 2), (3, 4, 1)]
    lab.sleep(5000)
    assert (a.client.responses_waiting(), a.client.is_closed) == (1, True)


def test_a_wide_session_is_let_go_although_the_connection_closes_during_its_last_request():
    lab, a = holding_the_last(120)
    a.client.send(a.acking(epoch=-1), 2)

    a.client.close()
    lab.gives_turns = True
    lab.sleep(100)

    assert (SHARE_PARTITIONS.of(lab.node.broker).partitions, SHARE_PARTITIONS.of(lab.node.broker).sessions.entries) == (
        {},
        0,
    )


def test_one_record_for_more_groups_than_a_step_has_facts_does_not_halt_the_node():
    lab, client, a = queue(limits=Limits(facts_per_step=100))
    members = [Sharer(lab, a.topic_id, group=f"g{number}").join() for number in range(120)]
    for member in members:
        member.client.send(member.fetching(max_wait_ms=60_000), 2)
    fill(client, 1)
    assert {tuple(acquired(member.client.take().responses[0].partitions[0])) for member in members} == {((0, 0, 1),)}


def test_a_fetch_that_is_empty_because_the_state_cannot_be_stored_has_an_error():
    lab, _, a = queue(2)
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for _ in range(2):
        a.client.send(a.fetching(), 2)
        lab.sleep(6_000)
        assert a.client.take().responses[0].partitions[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(1_000)
    assert a.take(max_wait_ms=500) == [(0, 1, 1)]


def test_an_idle_session_of_a_group_without_state_causes_no_work():
    lab, _, a = queue(2)
    stranger = Sharer(lab, a.topic_id, group="other")
    stranger.fetch()
    lab.sleep(10_000)
    assert [
        share_partition.last_request_sent <= 2
        for share_partition in SHARE_PARTITIONS.of(lab.node.broker).partitions.values()
    ] == [True]
    stranger.join().fetch()
    lab.sleep(100)
    assert stranger.take() == []


def test_acknowledgements_do_not_make_sessions_larger_than_their_bound():
    lab, client, a = queue(limits=Limits(share_entries=4))
    a.take()
    a.topic_id = create(client, "u", 9)
    for index in range(9):
        a.indexes = (index,)
        assert a.ack((0, 0, ACCEPT)) == ErrorCode.INVALID_RECORD_STATE
    assert SHARE_PARTITIONS.of(lab.node.broker).sessions.entries == 4


def test_one_commit_for_more_new_share_partitions_than_a_step_has_facts_does_not_halt_the_node():
    lab, client, _ = queue(
        limits=Limits(facts_per_step=100, work_per_turn=1_000),
        config={"share.coordinator.state.topic.num.partitions": "1"},
    )
    topic_id, indexes = create(client, "u", 20), tuple(range(20))
    members = [Sharer(lab, topic_id, group=f"g{number}", indexes=indexes).join("u") for number in range(30)]
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for member in members:
        member.client.send(member.fetching(), 2)
    lab.sleep(100)
    lab.hold = lambda effect: False

    lab.release()

    lab.sleep(100)
    assert [share_partition.state for share_partition in SHARE_PARTITIONS.of(lab.node.broker).partitions.values()] == [
        SharePartitionState.ACTIVE
    ] * 600


@pytest.mark.parametrize("what", ["joins", "acknowledgements"])
def test_one_commit_for_more_groups_than_a_step_has_facts_does_not_halt_the_node(what):
    lab, _, a = queue(1, limits=Limits(facts_per_step=100), config=dict.fromkeys(SMALL, "1"))
    members = [Sharer(lab, a.topic_id, group=f"g{number}") for number in range(120)]
    for member in members if what == "acknowledgements" else ():
        configure(member.client, member.group, share_auto_offset_reset="earliest")
        member.beat("t", epoch=0)
        assert member.take() == [(0, 0, 1)]
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for member in members:
        member.client.send(joining(member) if what == "joins" else member.acking((0, 0, ACCEPT)))
    lab.hold = lambda effect: False

    lab.release()

    lab.sleep(100)
    assert {member.client.take().error_code for member in members} == {0}
    expected = (-1, -1) if what == "joins" else (1, 0)
    assert {positions(member.client, member.group)["t", 0] for member in members} == {expected}


def joining(member: Sharer) -> ShareGroupHeartbeatRequest:
    return ShareGroupHeartbeatRequest(group_id=member.group, member_id=member.name, subscribed_topic_names=("t",))


def test_a_partition_with_an_error_does_not_starve_one_that_needs_a_proof():
    town, request = ready_cluster(3), creation("t")
    request.topics[0].replication_factor = 3
    topic_id = town.request(1, request).topics[0].topic_id
    town.request(1, altering(GROUP_RESOURCE, "g", share_auto_offset_reset="earliest"))
    town.request(1, coordinating("g", 4))
    town.run(1_000)
    leader = town.labs[1].node.broker.metadata.image.topics["t"].partitions[0].leader
    a, client = Sharer(town.labs[leader], topic_id, indexes=(0, 7)), town.client(leader)
    for node in town.labs:
        town.request(node, joining(a))
    town.run(2_000)
    written = town.request(leader, production("t", batch(b"v"), topic_id=topic_id))
    assert written.responses[0].partition_responses[0].error_code == 0
    found = []

    for _ in range(3):
        client.send(a.fetching(max_wait_ms=500), 2)
        town.run(1_000)
        found += [(it.partition_index, it.error_code, acquired(it)) for it in client.take().responses[0].partitions]

    assert found.count((7, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, [])) == 3
    assert (0, 0, [(0, 0, 1)]) in found
