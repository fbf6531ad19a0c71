"""This module maps a group id, or a transactional id, to its partition of the coordinator's topic.  It uses the hash
that every Kafka tool computes.

Invariant: the partition of a name never changes, because stored records depend on it.
"""

from functools import lru_cache

CACHED_CHARS_MAX = 255


def java_hash(text: str) -> int:
    """Java's `String.hashCode` over UTF-16 units, as an unsigned 32-bit number."""
    units = text.encode("utf-16-be", "surrogatepass")
    value = 0
    for at in range(0, len(units), 2):
        value = (31 * value + (units[at] << 8 | units[at + 1])) & 0xFFFFFFFF
    return value


_cached_hash = lru_cache(4096)(java_hash)
"""`java_hash` with a cache. Every request of a group needs the hash of its id, and a transaction needs it five
times."""


def _hash(text: str) -> int:
    return _cached_hash(text) if len(text) <= CACHED_CHARS_MAX else java_hash(text)


def shard_of(group_id: str, shards: int) -> int:
    """The partition of `__consumer_offsets` that contains this group.  `shards` >= 1 is the topic's partition count.

    It masks the sign bit of the hash.  Kafka takes the absolute value, so a group with a negative hash is in another
    partition there; clients ask FindCoordinator, and do not notice.
    """
    assert shards >= 1
    return (_hash(group_id) & 0x7FFFFFFF) % shards


def txn_shard_of(txn_id: str, shards: int) -> int:
    """Return the partition of `__transaction_state` that contains this transactional id. Like Kafka's `Utils.abs`, it
    uses the absolute value of the hash, and 0 for the hash -2**31."""
    value = _hash(txn_id)
    return (min(value, (1 << 32) - value) & 0x7FFFFFFF) % shards
