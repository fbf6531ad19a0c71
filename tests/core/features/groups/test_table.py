from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.classic import rules as classic
from odradek.core.features.groups.history import events


def test_a_group_that_replaces_another_continues_its_history_and_nothing_else(lab):
    lab.stable()
    parked, timers = lab.join(), len(lab.shard.timers)
    t = lab.shard.context(lab.now, ShardOut())

    lab.shard.table.add(t, new := classic.new_group(t, "g"))
    lab.take(t.out)

    assert lab.answers[parked].error_code == ErrorCode.REBALANCE_IN_PROGRESS
    assert (timers, len(lab.shard.timers)) == (4, 1)
    assert [event.text for event in new.history][:: len(new.history.events) - 1] == [events.JOINED, events.CONVERTED]
    assert lab.shard.memory_budget.used == new.weight + lab.shard.stored_groups.weights["g"]
