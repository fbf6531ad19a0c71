from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.events import GroupEvent, GroupHistory


def test_moves_of_partitions_do_not_displace_other_events():
    history = GroupHistory(2)
    for at, text in enumerate([events.JOINED, *events.MOVES]):
        history.add(GroupEvent(at, text, {"member": "a", "partitions": (("t", 0),)}))

    assert [event.text for event in history] == [events.JOINED]
    assert history.standstills.partitions["t", 0].last_ms == 2


def test_the_pause_of_one_member_is_not_the_cause_of_what_another_revokes() -> None:
    history = GroupHistory(10)
    history.add(GroupEvent(1, events.REBALANCE, {"why": "topics changed"}))
    history.add(GroupEvent(2, events.PAUSED, {"member": "static"}))

    history.add(GroupEvent(3, events.REVOKING, {"member": "other", "partitions": (("t", 0),)}))

    assert history.standstills.partitions["t", 0].cause == "topics changed"
