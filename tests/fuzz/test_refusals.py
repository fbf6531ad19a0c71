"""A refused request keeps no memory.

A stored exception refers to the frames that it has passed, and through them to the requests of other clients. If one of
these frames refers back to it, only the garbage collector frees them all, and a node collects seldom.
"""

import gc
from contextlib import contextmanager
from itertools import cycle, islice
from random import Random
from types import FrameType

import pytest

from odradek.core.wire.frames import decode_response, peek
from odradek.core.wire.registry import APIS
from odradek.sim.clients.contents import codes
from tests.fuzz.drawn import KEYS, Draw, request_of
from tests.fuzz.guarded_world import GuardedWorld
from tests.fuzz.world import World

REQUESTS_PER_NODE = 20
LISTINGS = ("ListGroups", "ListTransactions", "DescribeMirrors")
"""The APIs that leave out what a client may not see, and return no error for it."""


class CountingRefusals:
    """Counts the requests that get an error code, or no response because the node closes their connection."""

    refusals = 0

    def check_answers(self, asked, answers):
        key, version, _ = peek(asked[0])
        bodies = [decode_response(key, version, memoryview(answer)[4:])[1] for answer in answers]
        self.refusals += bool(codes(bodies)) or self.next_stranger - 1 in self.closed


class OpenNode(CountingRefusals, World):
    """A node that refuses requests for their contents."""


class GuardedNode(CountingRefusals, GuardedWorld):
    """A node that refuses them because their sender has no permissions."""


@contextmanager
def without_collector():
    """Turn the collector off, so that its youngest generation has all that is created and not freed in the block."""
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def leftovers():
    """Describe the frames, and the exceptions that refer to frames, which were created since the last collection."""
    young = gc.get_objects(generation=0)
    frames = [found for found in young if isinstance(found, FrameType) and found.f_globals is not globals()]
    errors = [found for found in young if isinstance(found, BaseException) and found.__traceback__]
    return sorted({*map(repr, errors), *[frame.f_code.co_qualname for frame in frames]})


def send_drawn_requests(node, key):
    randomness = Random(key)
    for version in islice(cycle(range(APIS[key].highest, APIS[key].lowest - 1, -1)), REQUESTS_PER_NODE):
        draw = Draw(randomness.randbytes(120))
        draw.was_wide = True
        if frame := request_of(key, version, draw, node.known()):
            node.visit([frame])


@pytest.mark.parametrize("key", KEYS, ids=[APIS[key].name for key in KEYS])
def test_a_refused_request_leaves_no_exception_and_no_frame(key):
    nodes = (OpenNode(), GuardedNode())

    with without_collector():
        for node in nodes:
            send_drawn_requests(node, key)
        left = leftovers()

    assert sum(node.refusals for node in nodes) > 0 or APIS[key].name in LISTINGS
    assert left == []
