"""A cluster is at rest when every partition has its leader and all that live are in sync."""

from types import SimpleNamespace

import pytest

from odradek.core.controller.state.image import PartitionImage
from odradek.sim.world.settled import missing


def image(leader: int, isr: tuple[int, ...]):
    topic = SimpleNamespace(name="t", partitions=[PartitionImage((1, 2, 3), isr, leader, 0, 0)])
    return SimpleNamespace(topics={"t": topic})


@pytest.mark.parametrize(
    ("leader", "isr", "living", "lacks"),
    [
        (1, (1, 2, 3), [1, 2, 3], ""),
        (1, (1, 2), [1, 2], ""),
        (1, (1, 2), [1, 2, 3], "t-0 has [3] out of sync"),
        (3, (1, 2, 3), [1, 2], "t-0 is led by 3"),
        (-1, (1,), [1, 2, 3], "t-0 is led by -1"),
    ],
)
def test_who_lives_is_in_sync_and_somebody_who_lives_leads(leader, isr, living, lacks):
    assert missing(image(leader, isr), living) == lacks
