from operator import attrgetter
from random import Random

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.stored.streams_schema import ACTIVE
from odradek.core.wire import streams as wire
from tests.support.streams import StreamsScene, StreamThread, internal, part, topology


@pytest.mark.parametrize(
    "fields",
    [
        {"member_id": " "},
        {"group_id": ""},
        {"rebalance_timeout_ms": -1},
        {"topology": None},
        {"standby_tasks": None},
        {"owned": [(ACTIVE, ("0", 0))]},
        {"member_epoch": 1},
        {"member_epoch": -2, "topology": None},
        {"member_epoch": -3, "topology": None},
    ],
)
def test_a_malformed_heartbeat_creates_no_group(fields):
    scene = StreamsScene()

    assert (StreamThread(scene, "a").send_heartbeat(**fields), scene.listed()) == (ErrorCode.INVALID_REQUEST, [])


def odd_fields(rng):
    text = rng.choice(("", "p", "x" * 30_000))
    pair = wire.StreamsGroupHeartbeatRequestKeyValue(key=text, value=text)
    offset = wire.StreamsGroupHeartbeatRequestTaskOffset(subtopology_id="0", partition=rng.randrange(-1, 9), offset=-1)
    log = internal(rng.choice(("log", "t", "other")), factor=rng.choice((0, 0, -7)), cleanup_policy=text or "compact")
    choices = {
        "member_epoch": rng.randrange(-2, 9),
        "instance_id": rng.choice(("i", "j", None, text)),
        "process_id": text,
        "rebalance_timeout_ms": rng.choice((-5, 0, 2**31 - 1)),
        "user_endpoint": wire.StreamsGroupHeartbeatRequestEndpoint(host=text, port=65_535),
        "client_tags": (pair, pair),
        "task_offsets": (offset, offset),
        "shutdown_application": True,
        "owned": [(rng.randrange(3), (rng.choice(("0", text)), rng.randrange(-1, 5)))],
        "topology": topology(part(rng.choice(("0", "1")), "t", logs=(log,)), epoch=rng.randrange(-1, 2)),
    }
    return {name: value for name, value in choices.items() if rng.random() < 0.1}


@pytest.mark.parametrize("seed", range(6))
def test_after_odd_heartbeats_the_group_is_what_its_rows_say(seed):
    rng, scene = Random(seed), StreamsScene(group_streams_num_standby_replicas=1, message_max_bytes=100_000)
    members = [StreamThread(scene, name) for name in ("a1", "a2", "b1", "c1")]
    for _ in range(300):
        member = rng.choice(members)
        if member.beat(**odd_fields(rng)) or member.epoch < 0:
            member.epoch, member.owned = 0, set()
        scene.lab.sleep(rng.choice((0, 0, 0, 0, 10, 10, 20_000)))
        group = scene.shard.groups.get("g")
        if group is not None:
            active = [task for it in group.members.values() for role, task in it.assigned | it.revoking if not role]
            assert sorted(active) == sorted(group.owners) and group.offsets.keys() <= group.members.keys()
    before = scene.described()
    for shown in before.members:
        shown.task_offsets = ()

    scene.restart()

    after = scene.described()
    assert sorted(after.members, key=attrgetter("member_id")) == sorted(before.members, key=attrgetter("member_id"))
    assert (after.group_epoch, after.topology) == (before.group_epoch, before.topology)
