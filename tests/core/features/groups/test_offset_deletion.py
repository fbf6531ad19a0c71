"""The offsets of a deleted topic go in slices, and are never shown meanwhile."""

from typing import Any

from odradek.core.controller.state.image import Image
from odradek.core.coordinator.out import Budget
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.shard import ERASE_RETRY_MS
from odradek.core.features.groups.stored.offset_deletion import MisplacedOffsets
from odradek.core.limits import Limits
from tests.support.exchanges import booted, commit, committed, create, deletion, find
from tests.support.lab import Lab
from tests.support.stored_groups import stored_groups_with

WIDE = {("t", index): 1 for index in range(30)}


def test_only_groups_with_offsets_of_the_topic_cost_work() -> None:
    deleted = MisplacedOffsets(
        stored_groups_with({(f"g{n}", "other", 0): 1 for n in range(500)} | {("g7", "t", 3): 1}), Image("")
    )
    deleted.add("t")
    assert [change.key for change in deleted.take(Budget(5))] == [("g7", "t", 3)]
    assert list(deleted.groups) == ["g7"]


def test_a_step_deletes_a_slice_and_the_rest_is_hidden(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=10))
    lab.commit(WIDE | {("u", 0): 2})
    lab.shard.topic_deleted("t", lab.now)
    lab.wake()
    assert len(lab.shard.stored_groups.offsets["g"]) > 20
    assert lab.offsets() == {("u", 0): 2}
    lab.wait(10)
    assert list(lab.shard.stored_groups.offsets["g"]) == [("u", 0)]


def test_a_refused_commit_after_the_tombstones_deletes_nothing(make_lab: Any) -> None:
    lab = make_lab(Limits())
    lab.commit(WIDE)
    lab.shard.topic_deleted("t", lab.now)
    lab.commit({("t", 0): 9})
    lab.refusing = ErrorCode.NOT_ENOUGH_REPLICAS
    lab.commit({("t", 0): 10})
    lab.wait(2 * ERASE_RETRY_MS)
    assert lab.offsets() == {("t", 0): 9}


def test_the_next_coordinator_deletes_what_the_last_one_left() -> None:
    config = {"offsets.topic.num.partitions": "1"}
    lab, client = booted(config=config, limits=Limits(shard_work_per_step=5))
    create(client, "t", 20)
    find(client, "g")
    for index in range(20):
        commit(client, "g", "t", 5, index)
    client.request(deletion("t"))
    assert GROUPS.of(lab.node.broker).hosts[0].shard.stored_groups.offsets
    client = Lab(files=lab.files, config=config).boot().connect()
    create(client, "t", 20)
    assert committed(client, "g", "t").committed_offset == 0


def test_refused_tombstones_are_written_again_after_a_pause(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=10))
    lab.commit(WIDE | {("u", 0): 2})
    lab.shard.topic_deleted("t", lab.now)
    lab.refusing = ErrorCode.NOT_ENOUGH_REPLICAS
    lab.wake()
    lab.wait(ERASE_RETRY_MS - 10)
    assert (lab.offsets(), len(lab.shard.stored_groups.offsets["g"])) == ({("u", 0): 2}, 31)
    lab.wait(20)
    assert list(lab.shard.stored_groups.offsets["g"]) == [("u", 0)]


def test_a_deletion_in_progress_spares_a_commit_for_the_next_topic_of_the_name(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=10))
    for group in ("other", "g"):
        lab.commit(WIDE, group=group)
    lab.shard.topic_deleted("t", lab.now)
    lab.wake()
    lab.commit({("t", 0): 9})
    lab.wait(100)
    lab.fail_over()
    assert (lab.offsets(), lab.offsets(group="other")) == ({("t", 0): 9}, {})
