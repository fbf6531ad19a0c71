from random import Random

import pytest

from odradek.core.coordinator.host import ShardHost
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.shard.shard import NO_TIME
from odradek.core.limits import Limits
from odradek.sim.clients.scripted import requests
from tests.support.consumers import ClassicConsumer, Consumer, Scene, owned_by
from tests.support.exchanges import commit, committed


def classic_pair(scene, **more):
    members = [ClassicConsumer(scene, **more), ClassicConsumer(scene, **more)]
    scene.settle(*members, rounds=8)
    assert [len(member.owned) for member in members] == [2, 2]
    return members


def test_an_empty_group_changes_its_type_whatever_the_policy_and_keeps_its_offsets():
    scene = Scene(group_consumer_migration_policy="DISABLED")
    commit(scene.client, "g", "t", 5)
    for _ in range(2):
        scene.joined("a").leave()
        scene.settle(classic := ClassicConsumer(scene))
        assert scene.listed() == [("classic", "Stable")]
        assert Consumer(scene, "a").send_heartbeat() == ErrorCode.GROUP_ID_NOT_FOUND
        classic.leave()

    scene.restart()

    assert (committed(scene.client, "g", "t").committed_offset, scene.listed()) == (5, [("classic", "Empty")])


def test_a_group_whose_assignor_stores_data_is_not_upgraded():
    """KAFKA-18134."""
    scene = Scene()
    classic_pair(scene, user_data=b"state")
    member = Consumer(scene, "a")

    assert member.send_heartbeat() == ErrorCode.GROUP_ID_NOT_FOUND
    assert "custom assignor" in member.response.error_message and scene.listed() == [("classic", "Stable")]


def static_pair(scene):
    members = [ClassicConsumer(scene, "stays"), ClassicConsumer(scene, "moves")]
    scene.settle(*members, rounds=8)
    return members


def test_a_static_member_changes_its_protocol_in_both_directions_without_a_rebalance():
    scene = Scene()
    stays, moves = static_pair(scene)
    generation = scene.group.generation

    upgraded = scene.joined("a", instance_id="moves")
    assert (scene.listed(), scene.group.epoch) == ([("consumer", "Stable")], generation)
    assert set(upgraded.owned) == moves.owned
    downgraded = ClassicConsumer(scene, "moves")
    scene.settle(stays, downgraded)
    scene.restart()
    scene.settle(stays, downgraded)

    assert (scene.listed(), scene.group.generation) == ([("classic", "Stable")], generation)
    assert downgraded.owned == moves.owned


def test_partitions_that_the_classic_leader_has_missed_are_assigned_when_a_static_member_upgrades():
    scene = Scene()
    stays, _ = static_pair(scene)
    assert not scene.client.request(requests.topic_growth("t", 6)).results[0].error_code

    upgraded = scene.joined("a", instance_id="moves")
    scene.settle(stays, upgraded, rounds=8)

    assert owned_by(stays, upgraded) == list(range(6))


def test_a_static_member_that_downgrades_an_unreconciled_group_begins_a_rebalance():
    scene = Scene()
    stays, _ = static_pair(scene)
    scene.joined("a", instance_id="moves")
    assert not scene.client.request(requests.topic_growth("t", 6)).results[0].error_code

    downgraded = ClassicConsumer(scene, "moves")
    downgraded.poll()
    assert scene.listed() == [("classic", "PreparingRebalance")]
    scene.settle(stays, downgraded, rounds=8)

    assert owned_by(stays, downgraded) == list(range(6))


@pytest.mark.parametrize("seed", range(12))
def test_no_partition_has_two_owners_whatever_members_and_the_log_do(seed, monkeypatch):
    rng, refusals, append = Random(seed), [], ShardHost._append
    monkeypatch.setattr(ShardHost, "_append", lambda *args: refusals.pop() if refusals else append(*args))
    limits = Limits(shard_history_min=20, shard_work_per_step=rng.choice([5, 1000]))
    scene, members = Scene(7, limits, group_consumer_assignment_interval_ms=rng.choice([0, 100])), []
    for step in range(400):
        draw = rng.random()
        if draw < 0.07 or not members:
            members.append(ClassicConsumer(scene) if rng.random() < 0.6 else Consumer(scene, f"m{step}"))
        elif draw < 0.12 + len(members) / 100:
            members.pop(rng.randrange(len(members))).leave()
        elif draw < 0.25:
            refusals[:] = [ErrorCode.NOT_ENOUGH_REPLICAS]
        elif draw < 0.26:
            scene.restart()
        elif isinstance(member := rng.choice(members), Consumer) and draw < 0.35:
            member.send_heartbeat()
        else:
            member.poll()
        scene.lab.sleep(10)
        assert len(owned_by(*members)) == len(set(owned_by(*members))), step

    refusals.clear()
    for _ in range(30):
        scene.lab.sleep(3_000)
        scene.settle(*members, rounds=1)
    assert owned_by(*members) == (list(range(7)) if members else [])
    assert scene.shard.memory_budget.used == sum(scene.shard.stored_groups.weights.values()) + sum(
        [group.weight for group in scene.shard.groups.values()]
    )


def test_an_upgrade_that_is_not_committed_shows_the_classic_group_with_its_members(monkeypatch):
    scene = Scene()
    old = classic_pair(scene)
    monkeypatch.setattr(ShardHost, "_run_continuations", lambda *_: None)
    scene.joined("a")
    used = scene.shard.memory_budget.used

    group, state = scene.shard.committed_group(scene.shard.context(NO_TIME, ShardOut()), "g")

    assert (state.value, sorted(group.members)) == ("Stable", sorted(member.id for member in old))
    assert scene.shard.memory_budget.used == used
