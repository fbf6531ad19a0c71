from odradek.core.features.groups.history import events
from tests.support.consumers import Scene


def test_members_that_join_within_the_assignment_interval_share_one_assignment():
    scene = Scene(group_consumer_assignment_interval_ms=1_000)
    members = scene.settled(*"abcd")
    assert scene.listed() == [("consumer", "Assigning")]

    scene.lab.sleep(1_000)
    scene.settle(*members)

    assert ([len(member.owned) for member in members], scene.history_texts().count(events.GENERATION)) == (
        [1, 1, 1, 1],
        2,
    )


def test_an_empty_group_has_equal_epochs_and_a_restart_begins_no_epoch():
    scene = Scene()
    member = scene.joined("a")
    scene.restart()
    assert not member.beat() and member.epoch == 2

    member.leave()
    scene.restart()

    assert (scene.described().group_epoch, scene.described().assignment_epoch) == (3, 3)
