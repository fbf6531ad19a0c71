"""The coordinator: replies wait for commits, a shard's live records are rewritten, and corruption disables one
shard."""

import gc
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.base.machine import Out
from odradek.core.coordinator.host import READ_WAIT_MS, ShardHost
from odradek.core.coordinator.routing import shard_of
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.limits import Limits
from odradek.core.types import Now
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.exchanges import (
    booted,
    commit,
    committed,
    committing,
    create,
    deletion,
    find,
    join_alone,
    offset_fetching,
)
from tests.support.lab import Client, Lab
from tests.support.stored_groups import restated

ONE_SHARD = {"offsets.topic.num.partitions": "1"}
SMALL = Limits(shard_history_min=12)
"""Restatements after a few commits."""


def bench(**more: Any) -> tuple[Lab, Client]:
    lab, client = booted(config=ONE_SHARD, **more)
    create(client, "t", 3)
    find(client, "g")
    return lab, client


def host(lab: Lab) -> ShardHost:
    return GROUPS.of(lab.node.broker).hosts[0]


def live_records(lab: Lab) -> list[tuple[bytes, bytes | None]]:
    return restated(host(lab).shard.stored_groups)


def restart(lab: Lab, clean: bool, **more: Any) -> Lab:
    return Lab(files=lab.stop() if clean else lab.files, config=ONE_SHARD, **more).boot()


def test_a_read_behind_a_commit_waits_for_it() -> None:
    lab, client = bench()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    other.send(offset_fetching("g", "t"), 9)
    assert (client.responses_waiting(), other.responses_waiting()) == (0, 0)
    lab.release()
    assert other.take().groups[0].topics[0].partitions[0].committed_offset == 5


def test_a_group_is_reported_missing_only_when_its_removal_is_committed() -> None:
    lab, client = bench()
    commit(client, "g", "t", 5)
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(DeleteGroupsRequest(groups_names=("g",)), 2)
    other.send(DeleteGroupsRequest(groups_names=("g",)), 2)
    assert (client.responses_waiting(), other.responses_waiting()) == (0, 0)
    lab.release()
    assert other.take().results[0].error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_a_commit_that_is_not_durable_in_time_is_refused_and_the_next_one_is_answered() -> None:
    lab, client = booted(config=ONE_SHARD | {"offsets.commit.timeout.ms": "2000"})
    create(client, "t", 3)
    find(client, "g")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    lab.sleep(1_999)
    assert client.responses_waiting() == 0
    lab.sleep(1)
    assert client.take().topics[0].partitions[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert lab.noted("shard records not committed in time")

    client.send(committing("g", "t", 6), 9)
    lab.hold = lambda effect: False
    lab.release()
    assert client.take().topics[0].partitions[0].error_code == 0
    assert client.responses_waiting() == 0
    assert committed(client, "g", "t").committed_offset == 6
    lab.sleep(10_000)
    assert client.responses_waiting() == 0


def test_each_write_of_a_group_has_a_time_of_its_own() -> None:
    lab, client = bench()
    late = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    lab.sleep(3_000)
    late.send(committing("g", "t", 6), 9)
    lab.sleep(2_000)
    assert (client.responses_waiting(), late.responses_waiting()) == (1, 0)
    lab.sleep(3_000)
    assert late.responses_waiting() == 1


def test_a_read_gets_the_committed_state_if_the_commit_before_it_takes_long() -> None:
    lab, client = bench()
    commit(client, "g", "t", 4)
    reader = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    reader.send(offset_fetching("g", "t"), 9)
    lab.sleep(READ_WAIT_MS - 1)
    assert reader.responses_waiting() == 0
    lab.sleep(1)
    assert reader.take().groups[0].topics[0].partitions[0].committed_offset == 4
    lab.hold = lambda effect: False
    lab.release()
    assert (reader.responses_waiting(), committed(reader, "g", "t").committed_offset) == (0, 5)
    assert host(lab).shard.uncommitted.by_group == {}


def test_an_answer_that_only_waits_for_the_records_of_others_has_a_deadline_too() -> None:
    lab, client = bench()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    other.send(DeleteGroupsRequest(groups_names=("unknown",)), 2)
    lab.sleep(5_000)
    assert other.take().results[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_replies_come_in_the_order_of_their_commits() -> None:
    lab, client = bench()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for number in range(5):
        client.send(committing("g", "t", number), 9)
    lab.hold = lambda effect: False
    lab.release()
    assert client.responses_waiting() == 5
    assert [client.take().topics[0].partitions[0].error_code for _ in range(5)] == [0] * 5
    assert committed(client, "g", "t").committed_offset == 4


@pytest.mark.parametrize("clean", [True, False])
def test_replaying_the_log_is_the_same_as_having_lived(clean: bool) -> None:
    lab, client = bench()
    for number in range(20):
        commit(client, f"g{number % 4}", "t", number, number % 3, metadata=f"m{number}")
    join_alone(client, "members")
    create(client, "gone")
    commit(client, "g1", "gone", 5)
    client.request(deletion("gone"))
    before = live_records(lab)
    assert live_records(restart(lab, clean)) == before


@pytest.mark.parametrize("count", [11, 12, 13, 14, 15, 16, 30, 61])
@pytest.mark.parametrize("clean", [True, False])
def test_wherever_a_restatement_was_a_restart_finds_the_same(count: int, clean: bool) -> None:
    lab, client = bench(limits=SMALL)
    for number in range(count):
        commit(client, f"g{number % 4}", "t", number, number % 3)
    before = live_records(lab)
    assert live_records(restart(lab, clean, limits=SMALL)) == before


def test_a_kill_in_the_middle_of_a_restatement_loses_nothing() -> None:
    lab, client = bench(limits=SMALL)
    for number in range(10):
        assert commit(client, f"g{number}", "t", number) == 0
    acked = {}
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for number in range(10, 20):
        client.send(committing("g", "t", number), 9)
    assert lab.noted("shard log restated")
    again = restart(lab, False).connect()
    for number in range(10):
        acked[number] = committed(again, f"g{number}", "t").committed_offset
    assert acked == {number: number for number in range(10)}


def test_a_restatement_that_finds_no_room_changes_nothing() -> None:
    lab, client = bench(limits=SMALL)
    for number in range(10):
        commit(client, f"g{number}", "t", number)
    before = live_records(lab)
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    while not lab.noted("shard log restated"):
        if commit(client, "g", "t", 1):
            lab.fail = lambda effect: None
            break
    lab.fail = lambda effect: None
    lab.sleep(10_000)
    assert live_records(lab) == before
    assert commit(client, "g", "t", 7) == 0
    assert live_records(restart(lab, False)) == live_records(lab)


def test_commits_that_were_not_stored_are_not_remembered() -> None:
    lab, client = bench()
    commit(client, "g", "t", 5)
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    assert commit(client, "g", "t", 6) == ErrorCode.COORDINATOR_NOT_AVAILABLE
    lab.fail = lambda effect: None
    answer = client.request(offset_fetching("g", "t"), 9)
    assert answer.groups[0].error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    lab.hold = lambda effect: False
    lab.release()
    assert committed(client, "g", "t").committed_offset == 5


def test_nothing_is_served_while_the_log_is_loaded() -> None:
    # KAFKA-5600, KAFKA-2163
    lab, client = bench()
    commit(client, "g", "t", 5)
    again = Lab(files=lab.stop(), config=ONE_SHARD)
    offsets = host(lab).leader.log.name
    again.hold = lambda effect: isinstance(effect, ef.Read) and effect.file.startswith(offsets)
    again.boot()
    client = again.connect()
    loading = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert commit(client, "g", "t", 6) == loading
    assert client.request(offset_fetching("g", "t"), 9).groups[0].error_code == loading
    again.hold = lambda effect: False
    while again.held:
        again.release()
    assert committed(client, "g", "t").committed_offset == 5


@pytest.mark.parametrize("at", [16, 70])
def test_rot_in_one_shard_closes_it_and_no_other(at: int) -> None:
    lab, client = booted(config={"offsets.topic.num.partitions": "2"})
    create(client, "t")
    groups = {shard_of(f"g{number}", 2): f"g{number}" for number in range(10)}
    find(client, "g")
    for group in groups.values():
        commit(client, group, "t", 5)
    name = GROUPS.of(lab.node.broker).hosts[0].leader.log.name
    files = lab.stop()
    files[f"{name}/{0:020d}.log"][at] ^= 0xFF
    again = Lab(files=files, config={"offsets.topic.num.partitions": "2"}).boot()
    client = again.connect()
    answer = client.request(offset_fetching(groups[0], "t"), 9)
    assert answer.groups[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert committed(client, groups[1], "t").committed_offset == 5
    assert again.halted is None


def test_a_shard_whose_file_cannot_be_read_is_closed_and_no_crash() -> None:
    lab, client = bench()
    commit(client, "g", "t", 5)
    name = host(lab).leader.log.name
    again = Lab(files=lab.stop(), config=ONE_SHARD)
    again.fail = lambda effect: "EIO" if isinstance(effect, ef.Read) and effect.file.startswith(name) else None
    again.boot()
    answer = again.connect().request(offset_fetching("g", "t"), 9)
    assert answer.groups[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_a_log_longer_than_one_read_is_loaded_whole() -> None:
    lab, client = bench()
    for number in range(100):
        commit(client, f"g{number}", "t", number, metadata="x" * 50)
    before = live_records(lab)
    assert live_records(restart(lab, True, limits=Limits(recovery_read_bytes=700))) == before


def test_offsets_expire_by_time_and_for_good() -> None:
    lab, client = booted(config=ONE_SHARD | {"offsets.retention.minutes": "1"})
    create(client, "t")
    find(client, "g")
    commit(client, "g", "t", 5)
    lab.sleep(3_600_000)
    assert committed(lab.connect(), "g", "t").committed_offset == -1
    assert live_records(restart(lab, False)) == []


def test_a_replaced_shard_does_not_wait_for_the_garbage_collector() -> None:
    """That could take long: while a node serves, the collector rarely looks at old objects."""
    lab, _ = bench()
    coordinator, leader = GROUPS.of(lab.node.broker), host(lab).leader

    def hosts() -> int:
        return sum(isinstance(python_object, ShardHost) for python_object in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        before = hosts()
        for _ in range(3):
            coordinator.on_election(leader, Now(10**12, 10**12), Out())
        assert hosts() == before
    finally:
        gc.enable()


@pytest.mark.parametrize("what", ["delete", "fetch"])
def test_a_request_for_many_large_groups_is_served_in_slices(what: str) -> None:
    lab, client = bench(limits=Limits(shard_work_per_step=8))
    groups = tuple(f"g{number}" for number in range(20))
    for group in groups:
        assert [commit(client, group, "t", 5, index) for index in range(3)] == [0, 0, 0]
    whole = tuple(OffsetFetchRequestGroup(group_id=group, topics=None) for group in groups)
    lab.sleep(1)
    client.send(DeleteGroupsRequest(groups_names=groups) if what == "delete" else OffsetFetchRequest(groups=whole))
    lab.sleep(5)
    assert client.responses_waiting() == 0
    lab.sleep(10)
    answer = client.take()
    parts = answer.results if what == "delete" else answer.groups
    assert [(part.group_id, part.error_code) for part in parts] == [(group, 0) for group in groups]
