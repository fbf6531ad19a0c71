from operator import attrgetter
from random import Random

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.context.shard_context import SESSION, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup
from odradek.core.features.groups.modern.drafts import apply_record
from tests.support.consumers import Consumer, Scene

DURABLE = attrgetter("owners", "static_members", "epoch", "state", "resolved")
PARTIAL = {"rebalance_timeout_ms": -1, "subscribed_topic_names": None, "topic_partitions": None}


def test_version_0_gets_its_member_id_from_the_coordinator():
    member = Consumer(Scene(), "")

    assert (member.send_heartbeat(version=1), member.send_heartbeat(version=0)) == (
        ErrorCode.INVALID_REQUEST,
        ErrorCode.NONE,
    )
    assert len(member.response.member_id) == 36


def test_a_heartbeat_that_changes_nothing_writes_nothing_and_gets_an_assignment_only_if_it_is_full():
    scene = Scene()
    member, log = scene.joined("a"), GROUPS.of(scene.lab.node.broker).host_of("g").leader.log
    end = log.end

    assert not member.send_heartbeat(**PARTIAL) and member.response.assignment is None
    assert not member.send_heartbeat() and member.response.assignment is not None
    assert log.end == end


@pytest.mark.parametrize(
    "fields",
    [
        {"group_id": " "},
        {"instance_id": ""},
        {"rack_id": " "},
        {"rebalance_timeout_ms": -1},
        {"topic_partitions": None},
        {"subscribed_topic_names": None},
        {"member_epoch": -2},
        {"member_epoch": -3},
    ],
)
def test_a_malformed_heartbeat_is_refused_with_a_reason(fields):
    member = Consumer(scene := Scene(), "a")

    assert member.send_heartbeat(**fields) == ErrorCode.INVALID_REQUEST
    assert member.response.error_message and scene.listed() == []


def test_an_unknown_assignor_group_or_member_has_its_own_code():
    member = Consumer(scene := Scene(), "a")
    assert member.send_heartbeat(server_assignor="sticky") == ErrorCode.UNSUPPORTED_ASSIGNOR
    assert member.send_heartbeat(member_epoch=5) == member.leave() == ErrorCode.GROUP_ID_NOT_FOUND

    scene.joined("b")

    assert member.send_heartbeat(member_epoch=5) == member.leave() == ErrorCode.UNKNOWN_MEMBER_ID


def test_the_previous_epoch_is_accepted_only_from_a_member_that_owns_nothing_else():
    scene = Scene()
    member = scene.joined("a")
    everything = member.heartbeat_request().topic_partitions
    scene.joined("b")
    member.beat()
    assert not member.send_heartbeat() and member.response.member_epoch == 3

    assert (
        member.send_heartbeat(topic_partitions=everything)
        == member.send_heartbeat(**PARTIAL)
        == ErrorCode.FENCED_MEMBER_EPOCH
    )
    assert member.send_heartbeat(member_epoch=4) == ErrorCode.FENCED_MEMBER_EPOCH
    assert not member.beat(rebalance_timeout_ms=-1) and (member.epoch, len(member.numbers)) == (3, 2)
    assert events.FENCED in scene.history_texts()


def test_a_fenced_member_joins_again_with_its_id():
    """KAFKA-19233."""
    scene = Scene()
    scene.joined("a")

    assert scene.joined("a").numbers == [0, 1, 2, 3]


@pytest.mark.parametrize("seed", range(3))
def test_any_heartbeat_is_answered_and_leaves_the_group_as_its_rows_say(seed):
    rng, scene = Random(seed), Scene(group_consumer_assignment_interval_ms=500 * (seed % 2))
    everything = scene.joined("a").heartbeat_request().topic_partitions
    choices = {
        "member_id": "abcd",
        "instance_id": (None, None, "i", "j"),
        "rebalance_timeout_ms": (-1, -7, 0, 3_000, 2**31 - 1),
        "subscribed_topic_names": (None, (), ("t",), ("t", "t", "")),
        "subscribed_topic_regex": (None, None, "", "t", ".*", "("),
        "topic_partitions": (None, (), (), everything),
    }
    for _ in range(600):
        fields = {name: rng.choice(values) for name, values in choices.items()}
        known = scene.group.members.get(fields["member_id"])
        epoch = rng.choice((0, 0, -1, -2, 1, *[known.epoch if known else 0] * 4))
        Consumer(scene, "").send_heartbeat(member_epoch=epoch, **fields)
        scene.lab.sleep(rng.choice((0, 2, 900)))

        group, again = scene.group, ConsumerGroup("g", 1)
        for key, data in scene.shard.stored_groups.records["g"].items():
            apply_record(again, key, data)
        held = [place for member in group.members.values() for place in (*member.assigned, *member.revoking)]
        assert sorted(held) == sorted(group.owners)
        assert DURABLE(group) == DURABLE(again)
        assert all(Timer(SESSION, "g", member_id) in scene.shard.timers for member_id in group.members)
        assert group.resolved.keys() <= group.regexes.keys()
