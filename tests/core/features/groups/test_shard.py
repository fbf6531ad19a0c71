from random import Random
from typing import Any

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.out import Budget, ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.config import GroupConfig
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.groups.stored.memory_budget import GroupMemory
from odradek.core.features.groups.stored.state_records import RecordKey, encode_record_key
from odradek.core.limits import Limits
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.types import MS, Now
from tests.support.consumers import Scene
from tests.support.exchanges import commit, committed
from tests.support.stored_groups import restated


def test_members_of_a_loaded_group_begin_new_sessions(lab: Any) -> None:
    (_first,), _ = lab.stable()
    lab.wait(9_000)
    lab.fail_over()
    lab.wait(9_999)
    assert lab.state() == "Stable"
    lab.wait(1)
    assert lab.state() == "Empty"


def test_members_that_wait_when_the_shard_moves_get_not_coordinator(lab: Any) -> None:
    first = lab.joined().member_id
    second = lab.join()
    lab.join(member=first)
    syncing = lab.sync(lab.answers[second].member_id, 2)
    lab.stable(group="other")
    joining = lab.join(group="other")
    lab.fail_over()
    assert lab.answers[syncing].error_code == lab.answers[joining].error_code == ErrorCode.NOT_COORDINATOR


def test_a_generation_that_was_not_stored_is_gone_after_a_fail_over(lab: Any) -> None:
    first = lab.joined().member_id
    lab.fail_over()
    assert lab.answers[lab.sync(first, 1, {first: b""})].error_code == ErrorCode.UNKNOWN_MEMBER_ID


def test_the_log_the_snapshot_and_the_living_shard_agree(lab: Any) -> None:
    lab.stable(2)
    (first, *_), generation = lab.stable(3, group="h")
    lab.commit({("t", 0): 1, ("u", 3): 9}, first, generation, group="h", metadata="é")
    lab.commit({("t", 0): 1}, group="plain", version=4, retention_ms=1_000_000)
    lab.commit({("t", 1): 1}, group="plain")
    lab.delete_offsets({"t": (1,)}, group="plain")
    for records in (lab.log, lab.snapshot()):
        other = lab.new_shard()
        for key, value in records:
            other.stored_groups.apply(key, value)
        assert other.stored_groups.metadata == lab.shard.stored_groups.metadata
        assert other.stored_groups.offsets == lab.shard.stored_groups.offsets
        assert sorted(restated(other.stored_groups)) == sorted(lab.snapshot())


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (b"", b""),
        (b"\x00\x01\x00\x05g", None),
        (b"\x00\x02\x00\x01g", b"\x00\x05"),
        (b"\x00\x02\x00\x01g", b"\x00\x03\x00"),
        (b"\x00\x02\x00\x01g", b""),
        (b"\x00\x01\x00\x01g\x00\x01t\x00\x00\x00\x00", b"\x00\x07" + bytes(40)),
    ],
)
def test_records_of_known_kinds_that_cannot_be_read_are_refused(lab: Any, key: bytes, value: bytes | None) -> None:
    with pytest.raises(Refused) as refused:
        lab.new_shard().stored_groups.apply(key, value)
    assert refused.value.code == ErrorCode.CORRUPT_MESSAGE


def test_a_shard_without_groups_wakes_only_to_look_for_expired_offsets() -> None:
    shard = Shard(0, GroupConfig(), Limits(), Random(1), GroupMemory(1 << 20))
    assert shard.deadline is None
    shard.loaded(Budget(1), Now(5 * MS, 0), ShardOut())
    assert shard.deadline == 600_005 * MS


def test_every_request_is_answered_with_its_own_error_when_its_records_fail(lab: Any) -> None:
    lab.stable(instances=("a",))
    lab.refusing = ErrorCode.NOT_LEADER_OR_FOLLOWER
    body = lab.joined(instance="a", version=5)
    assert (body.error_code, body.generation_id) == (ErrorCode.NOT_COORDINATOR, -1)


def test_answers_to_readers_fail_as_well(lab: Any) -> None:
    lab.stable()
    described = lab.shard.failed(lab.describe(), ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert (described.group_id, described.error_code) == ("g", ErrorCode.NOT_COORDINATOR)
    fetched = lab.shard.failed(lab.answers[lab.ask_offsets()], ErrorCode.REQUEST_TIMED_OUT)
    assert (fetched.group_id, fetched.error_code) == ("g", ErrorCode.COORDINATOR_NOT_AVAILABLE)


def test_members_of_a_loaded_group_go_on_undisturbed(lab: Any) -> None:
    ids, generation = lab.stable(2)
    lab.fail_over()
    assert [lab.heartbeat(member, generation) for member in ids] == [0, 0]
    assert lab.answers[lab.sync(ids[1], generation)].assignment == ids[1].encode()
    assert lab.commit_code({("t", 0): 1}, ids[0], generation) == ErrorCode.NONE


def test_a_deletion_that_a_fail_over_interrupts_fails_and_can_be_repeated(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=10))
    lab.commit({("t", index): 1 for index in range(15)})
    ticket = lab.ticket()
    lab.step(lab.shard.delete_group, "g", ticket)
    lab.fail_over()
    assert (lab.answers[ticket].error_code, len(lab.offsets())) == (ErrorCode.NOT_COORDINATOR, 5)
    assert (lab.delete(), lab.snapshot()) == (ErrorCode.NONE, [])


def test_a_replay_that_begins_above_the_high_watermark_proves_no_group_absent(lab: Any) -> None:
    lab.commit({("t", 0): 1})
    records = [Record(5, 0, *lab.log[0])]
    shard = Shard(0, lab.config, lab.limits, Random(1), GroupMemory(1 << 20), 4)
    shard.replayed(parse(build(records, base_offset=5)), records)
    lab.step(shard.loaded, Budget(100))
    context = shard.context(lab.now, ShardOut())

    with pytest.raises(Refused) as refused:
        shard.committed_group(context, "deleted at offset 4")
    assert refused.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    lab.step(shard.committed, [None])
    assert shard.committed_group(context, "deleted at offset 4") is None


@pytest.mark.parametrize(("kind", "name"), [(3, ""), (5, "a"), (6, ""), (7, "a"), (8, "a")])
def test_a_group_with_an_unreadable_record_keeps_its_offsets_and_takes_new_members(kind: int, name: str) -> None:
    scene = Scene()
    assert commit(scene.client, "g", "t", 7) == 0
    scene.settled("a")
    leader = scene.lab.node.broker.leader_of(OFFSETS_TOPIC, 0)
    scene.lab.act(lambda now, out: leader.write([(encode_record_key(RecordKey("g", kind, name)), b"\0\0")], now, out))

    scene.restart()
    scene.lab.sleep(60_000)  # The session of the old member ends.

    assert scene.lab.noted("unreadable record of a group ignored")
    assert committed(scene.client, "g", "t").committed_offset == 7
    assert len(scene.settled("b")[0].owned) == 4
