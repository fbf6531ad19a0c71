import pytest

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


@pytest.mark.parametrize("departure", [*events.REMOVALS, events.REPLACED])
def test_members_that_come_and_go_do_not_displace_the_history_of_another_group(departure):
    histories, shelf = GroupHistories(20_000), {}
    quiet = histories.add(shelf, "quiet", GroupHistory(8), EVENT)
    busy = histories.add(shelf, "busy", GroupHistory(8), GroupEvent(0, events.JOINED, {"member": "0"}))

    for number in range(100):
        old, new = str(number), str(number + 1)
        if departure == events.REPLACED:
            histories.add(shelf, "busy", busy, GroupEvent(number, departure, {"member": new, "old": old}))
        else:
            histories.add(shelf, "busy", busy, GroupEvent(number, departure, {"member": old}))
            histories.add(shelf, "busy", busy, GroupEvent(number, events.JOINED, {"member": new}))

    assert list(quiet) == [EVENT]
    assert list(busy.progress.members) == ["100"]


def test_facts_about_commits_displace_only_older_facts():
    histories, shelf = GroupHistories(20_000), {}
    quiet = histories.add(shelf, "quiet", GroupHistory(8), EVENT)

    for group in ("quiet", *map(str, range(100))):
        history = shelf.setdefault(group, GroupHistory(8))
        history.progress.committed(("t", 0), 7, 0, by_member=False)
        histories.weigh(shelf, group, history)

    assert list(quiet) == [EVENT]
    assert (len(quiet.progress.partitions), len(shelf["99"].progress.partitions)) == (0, 1)
    assert histories.used == sum(history.weight + len(group) for group, history in shelf.items()) <= histories.bytes_max


def test_a_paused_member_keeps_its_origin():
    history = GroupHistory(8)
    history.add(EVENT)

    history.add(GroupEvent(1, events.PAUSED, {"member": "m"}))

    assert history.progress.members["m"].joined_at == EVENT.at
