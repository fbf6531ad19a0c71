from odradek.core.features.groups import events
from odradek.core.features.groups.events import GroupEvent, GroupHistory
from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolTopicPartition
from odradek.core.wire.structs import encode_versioned


def test_moves_of_partitions_do_not_displace_other_events():
    history = GroupHistory(2)
    for at, text in enumerate([events.JOINED, *events.MOVES]):
        history.add(GroupEvent(at, text, {"member": "a", "partitions": (("t", 0),)}))

    assert [one.text for one in history] == [events.JOINED]
    assert history.standstills.partitions["t", 0].last_ms == 2


def test_a_classic_group_reports_which_partitions_moved(lab):
    member = ""
    for partitions in ((0, 1), (1, 2)):
        answer = lab.joined(member)
        member = answer.member_id
        share = (ConsumerProtocolTopicPartition(topic="t", partitions=partitions),)
        assignment = encode_versioned(ConsumerProtocolAssignment(assigned_partitions=share), 0)
        lab.sync(member, answer.generation_id, {member: assignment})
    lab.leave(member)

    partitions = lab.shard.table.histories["g"].standstills.partitions
    assert [(at, it.count, it.owner, it.cause) for (_, at), it in partitions.items()] == [
        (0, 0, None, "leader rejoined"),
        (1, 1, None, events.LEFT),
        (2, 0, None, events.LEFT),
    ]


def test_a_displaced_event_is_counted_and_gives_its_weight_back():
    history, weights = GroupHistory(2), []
    for at in range(5):
        history.add(GroupEvent(at, events.JOINED, {"member": "a"}))
        weights.append(history.weight)

    assert (history.dropped, [one.at for one in history]) == (3, [3, 4])
    assert weights[0] < weights[1] == weights[4]


def test_the_pause_of_one_member_is_not_the_cause_of_what_another_revokes() -> None:
    history = GroupHistory(10)
    history.add(GroupEvent(1, events.REBALANCE, {"why": "topics changed"}))
    history.add(GroupEvent(2, events.PAUSED, {"member": "static"}))

    history.add(GroupEvent(3, events.REVOKING, {"member": "other", "partitions": (("t", 0),)}))

    assert history.standstills.partitions["t", 0].cause == "topics changed"
