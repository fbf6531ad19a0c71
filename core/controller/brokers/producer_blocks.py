"""This module chooses the blocks of producer ids that a controller reserves for brokers.

A log treats a batch as a duplicate if its producer id, epoch and sequence are those of a stored batch. So if two
running producers had one id, batches would be acknowledged and not stored. Within one history of the metadata, ids only
rise, which rules that out. But producers outlive a history: the cluster may start again with empty disks, or from a
snapshot of its disks, and cannot know that it did. Each controller therefore skips a random number of ids before its
first block. Two histories then issue the same id only if the sums of their skips are nearly equal, as they also are if
a snapshot includes the memory of the controller.

A skip is at most a fixed share of the ids that are left below a ceiling, so no number of elections passes the ceiling.
If ordinary use does pass it, ids go on rising without skips. Skips need no new type of metadata record.
"""

from random import Random
from typing import Final, NamedTuple

from odradek.core.controller.state.image import Image
from odradek.core.controller.state.mirror_records import ID_RANGE_BITS
from odradek.core.errors import ErrorCode, Refused

BLOCK_SIZE: Final = 1000
PRODUCER_ID_MAX: Final = 2**63 - 1

ORDINARY_CEILING: Final = 1 << 51
"""The ceiling of a cluster that has never had a mirrored topic. Half of the ids below 2^52, which are exact in JSON and
in JavaScript, remain for the random range to which it moves with its first mirrored topic, so that its ids differ from
those of the source."""

SKIP_SHARE_BITS: Final = 18
"""A skip is at most 2^-18 of the ids that are left: at first 2^33 ids, or 2^22 in the range of a cluster with mirrored
topics. After a million elections, about a seventh of the ids are still left."""


class ProducerIdBlock(NamedTuple):
    """`size` producer ids, beginning with `first`, for one broker to hand out."""

    first: int
    size: int


def next_id(image: Image) -> int:
    """Return the lowest producer id that is above all reserved blocks."""
    return 0 if image.producer_ids is None else image.producer_ids.next_id


def ceiling(image: Image) -> int:
    """Return the producer id that no skip reaches."""
    mirroring = image.mirrors.cluster
    return ORDINARY_CEILING if mirroring is None else (mirroring.id_range + 1) << ID_RANGE_BITS


def longest_skip(image: Image) -> int:
    """Return the most producer ids that a new controller may skip."""
    return max(0, ceiling(image) - next_id(image)) >> SKIP_SHARE_BITS


class ProducerBlocks:
    """The blocks of one controller, during one term. It skips at most `skip_max` ids."""

    __slots__ = ("_first_ids", "_rng", "_skip_max")

    def __init__(self, rng: Random, skip_max: int) -> None:
        self._rng = rng
        self._skip_max = skip_max
        self._first_ids: dict[int, int] = {}
        """The id at which this controller's skip ends, by the ceiling. The first mirrored topic changes the ceiling,
        so the controller then skips once more. A skip whose block was never committed holds for the next block."""

    def next_block(self, image: Image) -> ProducerIdBlock:
        """Return the block to reserve next. Raises UNKNOWN_SERVER_ERROR when all 2^63 ids are used."""
        if ceiling(image) not in self._first_ids:
            skip = self._rng.randint(0, min(longest_skip(image), self._skip_max))
            self._first_ids[ceiling(image)] = next_id(image) + skip
        first = max(next_id(image), self._first_ids[ceiling(image)])
        if first > PRODUCER_ID_MAX - BLOCK_SIZE:
            raise Refused(ErrorCode.UNKNOWN_SERVER_ERROR, "All producer ids have been used.")
        return ProducerIdBlock(first, BLOCK_SIZE)
