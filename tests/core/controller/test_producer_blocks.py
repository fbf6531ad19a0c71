"""The blocks of producer ids: two histories of one cluster get different ids, and no skip leaves the range."""

from itertools import pairwise
from random import Random

import pytest

from odradek.core.controller.brokers.producer_blocks import ProducerBlocks, next_id
from odradek.core.controller.state.image import AssignedProducerIds, Image
from odradek.core.controller.state.mirror_records import MirroringRecord
from odradek.core.controller.state.records import ProducerIdsRecord
from odradek.core.limits import Limits
from odradek.core.offline.new_era import producer_ids_of_new_era

SKIP_MAX = Limits().producer_id_skip_max
LAST_RANGE = 4095


def mirroring(image):
    image.apply(MirroringRecord(generation=1, low_ids=next_id(image), id_range=LAST_RANGE))
    image.apply(ProducerIdsRecord(broker_id=-1, next_producer_id=LAST_RANGE << 40))
    return image


def reserve(blocks, image):
    block = blocks.next_block(image)
    image.producer_ids = AssignedProducerIds(1, 1, block.first + block.size)
    return block.first


def elect_and_reserve(image, rng):
    return reserve(ProducerBlocks(rng, SKIP_MAX), image)


def test_one_controller_skips_only_before_its_first_block():
    image, blocks = Image("cluster"), ProducerBlocks(Random(1), SKIP_MAX)
    first = reserve(blocks, image)
    assert first > 0
    assert [reserve(blocks, image) for _ in range(2)] == [first + 1000, first + 2000]


@pytest.mark.parametrize("is_mirroring", [False, True])
def test_controllers_that_start_from_the_same_metadata_reserve_different_blocks(is_mirroring):
    snapshot = mirroring(Image("cluster")) if is_mirroring else Image("cluster")
    starts = sorted(elect_and_reserve(snapshot.copy(), Random(seed)) for seed in range(20))
    assert all(later - earlier >= 1000 for earlier, later in pairwise(starts))


def test_a_running_controller_skips_again_in_the_range_that_the_first_mirrored_topic_brings():
    image, blocks = Image("cluster"), ProducerBlocks(Random(1), SKIP_MAX)
    reserve(blocks, image)
    first = reserve(blocks, mirroring(image))
    assert first > LAST_RANGE << 40
    assert image.mirrors.issues(first)


def test_the_ids_of_a_new_era_are_above_those_of_a_hundred_later_controllers_of_its_parent():
    parent, rng = Image("cluster"), Random(1)
    first_of_era = producer_ids_of_new_era(parent).next_producer_id
    assert max(elect_and_reserve(parent, rng) for _ in range(100)) + 1000 <= first_of_era
