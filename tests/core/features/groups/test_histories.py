from odradek.core.coordinator.out import ShardOut
from odradek.core.features.groups import events
from odradek.core.features.groups.events import GroupEvent, GroupHistory
from odradek.core.features.groups.histories import GroupHistories

EVENT = GroupEvent(0, events.JOINED, {"member": "m"})


def test_the_history_that_changed_longest_ago_makes_room():
    histories, shelf = GroupHistories(5_000), {}
    own = {name: GroupHistory(8) for name in "abc"}
    for name in "abac":
        histories.add(shelf, name, own[name], EVENT)

    assert list(shelf) == ["a", "c"]
    assert (list(own["b"]), own["b"].dropped) == ([], 1)
    assert histories.used == own["a"].weight + own["c"].weight + 2 <= 5_000


def test_a_group_that_is_created_again_continues_its_history():
    histories, shelf = GroupHistories(1 << 20), {}
    first = histories.add(shelf, "g", GroupHistory(8), EVENT)

    assert histories.add(shelf, "g", GroupHistory(8), EVENT) is first
    assert len(first.events) == 2


def test_a_shard_that_resigns_gives_its_histories_back(lab):
    lab.stable(2)
    assert lab.shard.memory_budget.histories.used > 0

    lab.shard.resign(lab.now, ShardOut())

    assert lab.shard.memory_budget.histories.used == 0
