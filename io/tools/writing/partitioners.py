"""The hashes by which client libraries choose the partition of a key, and the search for those that explain a topic."""

from collections.abc import Callable, Sequence
from typing import NamedTuple
from zlib import crc32

from odradek.core.records.fields import murmur2

GROWTHS_MAX = 3
"""A hash may explain a topic with this many earlier numbers of partitions. With more, any hash would."""


def _fnv1a(key: bytes) -> int:
    state = 0x811C9DC5
    for byte in key:
        state = (state ^ byte) * 0x01000193 & 0xFFFFFFFF
    return abs(state - (state >> 31 << 32))  # sarama takes the absolute value of the signed number.


HASHES: dict[str, Callable[[bytes], int]] = {
    "murmur2": lambda key: murmur2(key) & 0x7FFFFFFF,
    "crc32": crc32,
    "fnv1a": _fnv1a,
}
"""The default hashes of Java, librdkafka and sarama, in the order of preference."""

Placed = Sequence[tuple[bytes, int]]
"""Keys, each with the partition in which it was found."""


class Fit(NamedTuple):
    """A hash that puts each key of a sample where it was found."""

    hash: Callable[[bytes], int]
    partition_counts: tuple[int, ...]
    """The topic's number of partitions, and then the smaller ones that it must have had."""


def fitting(placed: Placed, partition_count: int) -> list[Fit]:
    """Return the hashes that explain all keys, the preferred one first. Only if none does so with the present number of
    partitions, the topic is assumed to have grown."""
    exact = [
        Fit(hashed, (partition_count,))
        for hashed in HASHES.values()
        if all(hashed(key) % partition_count == partition for key, partition in placed)
    ]
    grown = (_after_growth(hashed, placed, partition_count) for hashed in HASHES.values())
    return exact or sorted(filter(None, grown), key=lambda fit: len(fit.partition_counts))


def commonest(placed: Placed, partition_count: int) -> Callable[[bytes], int]:
    """Return the hash that explains most of the keys, or else murmur2."""
    for hashed in HASHES.values():
        if 2 * sum(hashed(key) % partition_count == partition for key, partition in placed) > len(placed):
            return hashed
    return HASHES["murmur2"]


def _after_growth(hashed: Callable[[bytes], int], placed: Placed, partition_count: int) -> Fit | None:
    def without(count: int) -> list[tuple[int, int]]:
        return [(number, partition) for number, partition in unexplained if number % count != partition]

    unexplained = [(hashed(key), partition) for key, partition in placed]
    counts = [partition_count]
    while unexplained := without(counts[-1]):
        number, partition = unexplained[0]
        earlier = [count for count in range(partition + 1, partition_count) if number % count == partition]
        if not earlier or len(counts) > GROWTHS_MAX:
            return None
        counts.append(min(earlier, key=lambda count: len(without(count))))
    return Fit(hashed, tuple(counts))
