"""A short, deterministic part of the fuzzing, in every test run; `.ci/run` lets atheris look for longer."""

from itertools import cycle, islice
from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from odradek.core.wire import share
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.registry import APIS
from tests.fuzz.drawn import KEYS, Draw, frames_from, request_of, spoiled
from tests.fuzz.guarded_world import GuardedWorld
from tests.fuzz.world import World

VERSIONS = [(key, version) for key in KEYS for version in range(APIS[key].lowest, APIS[key].highest + 1)]
NODES_PER_API = 4
VISITS_PER_NODE = 15
calm = settings(
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


@settings(calm, max_examples=150)
@given(st.lists(st.binary(max_size=600), min_size=1, max_size=3))
def test_whatever_strangers_send_everyone_else_is_served(strangers):
    world = World()
    world.visit(*[frames_from(data, world.known()) for data in strangers])


@settings(calm, max_examples=150)
@given(st.lists(st.binary(max_size=200), max_size=6))
def test_bytes_that_are_no_request_harm_nobody(frames):
    World().visit(frames)


@pytest.mark.parametrize("key", KEYS, ids=[APIS[key].name for key in KEYS])
def test_any_values_in_the_fields_of_a_request_are_answered_or_end_the_connection(key):
    """Well-formed requests of one API in all of its versions, one after the other, some with a byte that is wrong.

    No array has thousands of elements here: such a request takes seconds under the meter, and `test_meter.py` sends
    one for each API.
    """
    randomness = Random(key)
    versions = cycle(version for api, version in VERSIONS if api == key)
    for _ in range(NODES_PER_API):
        world = World()
        for version in islice(versions, VISITS_PER_NODE):
            draw = Draw(randomness.randbytes(randomness.randrange(20, 120)))
            draw.was_wide = True
            frame = request_of(key, version, draw, world.known())
            world.visit([spoiled(frame, draw), frame] if randomness.random() < 0.5 else [frame, frame])


@settings(calm, max_examples=40)
@given(st.lists(st.binary(min_size=50, max_size=400), min_size=5, max_size=25))
def test_what_many_visits_leave_behind_is_within_the_bounds_and_outlives_a_restart_unharmed(visits):
    world = World()
    for data in visits:
        half = len(data) // 2
        world.visit(frames_from(data[:half], world.known()), frames_from(data[half:], world.known()))
    world.begin_anew(clean=len(visits) % 2 == 0)


def test_with_authentication_no_stranger_gets_in_and_no_member_does_harm():
    world, chance = GuardedWorld(), Random(1)
    for _ in range(400):
        data = chance.randbytes(chance.randrange(300))
        world.knock(data)
        world.visit(frames_from(data, world.known()))
    world.begin_anew(clean=False)


@pytest.mark.parametrize("state_partitions", ["2", "50"], ids=["with state", "without a share coordinator"])
def test_a_member_of_a_share_group_leaves_nothing_behind(state_partitions):
    world = World({"share.coordinator.state.topic.num.partitions": state_partitions})
    topics = (share.FetchTopic(topic_id=world.topic_id, partitions=(share.FetchPartition(partition_index=0),)),)
    join = share.ShareGroupHeartbeatRequest(group_id="g", member_id="m", subscribed_topic_names=("t",))
    fetch = share.ShareFetchRequest(group_id="g", member_id="m", max_records=1, max_wait_ms=1000, topics=topics)

    world.visit([payload(encode_request(76, 1, 1, None, join)), payload(encode_request(78, 2, 1, None, fetch))])

    assert world.known().members == ("m",)
