from odradek.core.coordinator.out import ShardOut
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.events import GroupEvent, GroupHistory
from odradek.core.features.groups.history.histories import GroupHistories

EVENT = GroupEvent(0, events.JOINED, {"member": "m"})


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
