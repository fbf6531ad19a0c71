from random import Random

import pytest

from odradek.core.features.groups.stored.streams_schema import ACTIVE
from tests.support.exchanges import alter
from tests.support.streams import StreamsScene, StreamThread


def test_a_task_changes_its_role_on_a_member_without_being_closed():
    scene = StreamsScene(2, group_streams_num_standby_replicas=1)
    (first,) = scene.settled("a")
    second = scene.joined("b")

    first.beat()

    assert (first.active, first.standby, second.active, second.standby) == ([0], [1], [], [0])


@pytest.mark.parametrize("seed", range(12))
def test_tasks_are_exclusive_through_lost_responses_and_restarts_and_the_group_converges(seed):
    rng, scene, members = Random(seed), StreamsScene(7), []
    for step in range(150):
        chance = rng.random()
        if chance < 0.08 or not members:
            members.append(StreamThread(scene, f"{rng.choice('abc')}{step}"))
        elif chance < 0.12:
            members.pop(rng.randrange(len(members))).leave(topology=None)
        elif chance < 0.14:
            scene.restart()
        elif chance < 0.17:
            alter(scene.client, 32, "g", streams_num_standby_replicas=str(rng.randrange(3)))
        else:
            rng.choice((StreamThread.poll, StreamThread.poll, StreamThread.send_heartbeat))(rng.choice(members))
        running = [task for it in members for role, task in it.owned if role == ACTIVE]
        opened = [(it.id[0], task) for it in members for _, task in it.owned]
        assert len(set(running)) == len(running) and len(set(opened)) == len(opened)

    members.append(scene.joined("z"))
    scene.settle(*members, rounds=6)

    assert sorted([task for it in members for task in it.active]) == list(range(7))
    assert scene.listed() == [("streams", "Stable")]
