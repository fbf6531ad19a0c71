"""The random skips of producer ids over the life of a very old cluster."""

from random import Random

import pytest

from odradek.core.controller.state.image import Image
from tests.core.controller.test_producer_blocks import elect_and_reserve, mirroring


@pytest.mark.parametrize(("is_mirroring", "ceiling"), [(False, 1 << 51), (True, 1 << 52)])
def test_after_a_million_elections_ids_are_in_their_range_and_skips_are_still_long(is_mirroring, ceiling):
    image, rng = mirroring(Image("cluster")) if is_mirroring else Image("cluster"), Random(1)
    for _ in range(1_000_000):
        elect_and_reserve(image, rng)
    starts = [elect_and_reserve(image, rng) for _ in range(20)]
    assert starts[-1] + 1000 < ceiling
    assert starts[-1] - starts[0] > 1_000_000
