from odradek.core.features.groups import epochs, events
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.consumers import Scene
from tests.support.exchanges import deletion


def test_the_target_follows_topics_that_are_created_extended_and_deleted():
    scene = Scene(1)
    member = scene.joined("a", subscribed_topic_names=("t", "u"))
    scene.create("other")
    member.beat()
    assert member.epoch == 2

    scene.create("u")
    scene.client.request(CreatePartitionsRequest(topics=(CreatePartitionsTopic(name="u", count=2, assignments=None),)))
    scene.client.request(deletion("t"))
    scene.settle(member)

    assert (member.owned, member.epoch) == ({("u", 0), ("u", 1)}, 3)


def test_members_that_join_within_the_assignment_interval_share_one_assignment():
    scene = Scene(group_consumer_assignment_interval_ms=1_000)
    members = scene.settled(*"abcd")
    assert scene.listed() == [("consumer", "Assigning")]

    scene.lab.sleep(1_000)
    scene.settle(*members)

    assert ([len(one.owned) for one in members], scene.history_texts().count(events.GENERATION)) == ([1, 1, 1, 1], 2)


def test_the_assignor_is_the_one_with_the_most_votes():
    scene = Scene()
    names = []
    for name, vote in zip("abcd", (None, "range", "uniform", "range"), strict=True):
        scene.joined(name, server_assignor=vote)
        names.append(scene.described().assignor_name)

    assert names == ["uniform", "range", "uniform", "range"]


def test_an_empty_group_has_equal_epochs_and_a_restart_begins_no_epoch():
    scene = Scene()
    member = scene.joined("a")
    scene.restart()
    assert not member.beat() and member.epoch == 2

    member.leave()
    scene.restart()

    assert (scene.described().group_epoch, scene.described().assignment_epoch) == (3, 3)


def test_a_group_keeps_its_old_target_while_the_node_has_no_memory_for_more_partitions():
    scene = Scene()
    member, room = scene.joined("a", subscribed_topic_names=("t", "u")), scene.shard.memory_budget
    room.bytes_max = room.used + 1_000
    scene.create("u", 10)
    scene.settle(member)
    assert (len(member.owned), scene.history_texts().count(epochs.OVER_BUDGET)) == (4, 1)

    room.bytes_max += 10_000
    scene.settle(member)

    assert len(member.owned) == 14
