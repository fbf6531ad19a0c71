from random import Random

from odradek.core.features.groups.modern.consumer.group import ConsumerGroup
from odradek.core.features.groups.modern.drafts import apply_record
from tests.support.consumers import ClassicConsumer, Scene


def indexes(group):
    return group.static_members, group.owners, group.names, group.votes, group.protocols, group.classic_members


def test_the_rows_make_the_same_group_in_any_order_and_their_tombstones_an_empty_one():
    scene = Scene()
    scene.settle(scene.joined("a", instance_id="i", server_assignor="range"), ClassicConsumer(scene))
    scene.joined("b")
    rows, group = list(scene.shard.stored_groups.records["g"].items()), ConsumerGroup("g", 1)
    Random(1).shuffle(rows)

    assert all(apply_record(group, key, data) for key, data in rows)
    assert (indexes(group), group.state) == (indexes(scene.group), scene.group.state)

    for key, _ in rows:
        apply_record(group, key, None)
    assert (indexes(group), group.members) == (indexes(ConsumerGroup("g", 1)), {})
