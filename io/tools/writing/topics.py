"""This module chooses the partition of a key as the topic's own producers do.

Invariant: a write to a compacted topic that may miss the earlier records of its key is refused. In any other topic
that only affects the order, so the likeliest choice is taken.
"""

from collections.abc import Callable
from functools import cached_property, lru_cache, partial
from typing import TYPE_CHECKING

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.errors import ClientError, Unsupported, is_denied
from odradek.io.tools.writing.partitioners import HASHES, Fit, commonest, fitting

if TYPE_CHECKING:
    from odradek.io.tools.writing.sample import TopicSample

TOPICS_MAX = 1000
SURVIVING_VALUES_MAX = 10
LONG_BYTES = 8

NO_HASH = "none of the known hashes explains where its keys are"
SEVERAL_PLACES = "it has grown or changed its hash, or has too few keys to show which partition has this one"
ENCODED_KEYS = "its keys begin with a schema id, and this key does not"


class DoubtfulWrite(Failed):
    """A record may miss the earlier records of its key in a compacted topic. The text does not quote the key."""

    def __init__(self, topic: str, why: str, *, is_about_schema: bool = False) -> None:
        super().__init__(f"topic {topic} is compacted, and the record could miss its key: {why}")
        self.is_about_schema = is_about_schema
        """Whether the bytes of the key are in doubt, and not its partition."""


class Topics:
    """The topics of one writer, each sampled at its first use. `hash_name`, a key of `HASHES`, replaces the hash that
    a sample suggests. For use by one thread."""

    def __init__(self, client: Client, hash_name: str | None = None) -> None:
        self.sample = lru_cache(TOPICS_MAX)(partial(_sample, client))
        self.oldest = lru_cache(TOPICS_MAX)(partial(_sample, client, oldest=True))
        self.is_compacted = lru_cache(TOPICS_MAX)(partial(is_compacted, client))
        self.partitioner: Callable[[str, int], Callable[[bytes, bool], int]] = lru_cache(TOPICS_MAX)(
            lambda topic, partition_count: _Partitioner(self, topic, partition_count, hash_name).partition_of
        )
        """The argument `partitioner` of a `Producer`. Its functions raise `DoubtfulWrite`."""
        self.surviving_values: list[str] = []
        """A sentence for each of the first tombstones that have left a value of their key in another partition."""

    def doubt(self, topic: str, why: str, *, is_tombstone: bool = False, is_about_schema: bool = False) -> None:
        """Raise `DoubtfulWrite` if the topic is compacted. If this user may not know that, a tombstone suggests it."""
        compacted = self.is_compacted(topic)
        if compacted or (compacted is None and is_tombstone):
            raise DoubtfulWrite(topic, why, is_about_schema=is_about_schema)


class _Partitioner:
    """The partitions of the keys of one topic."""

    def __init__(self, topics: Topics, topic: str, partition_count: int, hash_name: str | None) -> None:
        self._topics = topics
        self._topic = topic
        self._count = partition_count
        self._named = None if hash_name is None else HASHES[hash_name]

    def partition_of(self, key: bytes, is_tombstone: bool) -> int:
        if self._count == 1 and not is_tombstone:
            return 0
        if key in self._sample.keys:
            return self._beside(key, is_tombstone)
        if is_tombstone and key[:1] != b"\0" and self._has_encoded_keys:
            self._topics.doubt(self._topic, ENCODED_KEYS, is_tombstone=True, is_about_schema=True)
        if self._named is None and (why := self._doubt_about(key, is_tombstone)):
            self._topics.doubt(self._topic, why, is_tombstone=is_tombstone)
        return self._hash(key) % self._count

    def _beside(self, key: bytes, is_tombstone: bool) -> int:
        partition = self._sample.location(key).partition
        if is_tombstone and len(self._topics.surviving_values) < SURVIVING_VALUES_MAX:
            others = [at for at, last in self._sample.keys[key].items() if last.has_value and at != partition]
            if others and self._topics.is_compacted(self._topic) is not False:
                self._topics.surviving_values.append(
                    f"the key {key[:40].decode(errors='backslashreplace')} still has a value in partition {others[0]} "
                    f"of {self._topic}: write the tombstone again to delete that too"
                )
        return partition

    def _doubt_about(self, key: bytes, is_tombstone: bool) -> str:
        if self._sample.failure and not self._sample.keys and self._count > 1:
            return f"its records cannot be read ({self._sample.failure})"
        if not self._fits:
            return NO_HASH
        # A value replaces the older ones for a reader wherever they are, but a tombstone must meet them.
        if not is_tombstone or self._sample.is_complete or self._count == 1:
            return ""
        places = {fit.hash(key) % count for fit in self._fits_of_all_times for count in fit.partition_counts}
        return "" if places == {self._hash(key) % self._count} else SEVERAL_PLACES

    @cached_property
    def _fits_of_all_times(self) -> list[Fit]:
        """The topic may have grown, or its producers may have changed, before its newest records were written."""
        return fitting(self._placed + self._topics.oldest(self._topic).placed(), self._count)

    @cached_property
    def _sample(self) -> TopicSample:
        return self._topics.sample(self._topic)

    @cached_property
    def _placed(self) -> list[tuple[bytes, int]]:
        return self._sample.placed()

    @cached_property
    def _fits(self) -> list[Fit]:
        return fitting(self._placed, self._count)

    @cached_property
    def _hash(self) -> Callable[[bytes], int]:
        return self._named or (self._fits[0].hash if self._fits else commonest(self._placed, self._count))

    @cached_property
    def _has_encoded_keys(self) -> bool:
        """A long of Java begins like a schema id too."""
        keys = [key for key, _ in self._placed]
        return bool(keys) and all(key[0] == 0 and any(key[1:5]) for key in keys) and {*map(len, keys)} != {LONG_BYTES}


def _sample(client: Client, topic: str, *, oldest: bool = False) -> TopicSample:
    from odradek.io.tools.writing.sample import sample_topic  # noqa: PLC0415 - start-up time

    return sample_topic(client, topic, oldest=oldest)


def is_compacted(client: Client, topic: str) -> bool | None:
    """Whether a topic is compacted, or None if the cluster does not reveal it to this user. Raises `ClientError`."""
    from odradek.io.client.admin.configs import TOPIC, describe_configs  # noqa: PLC0415 - start-up time

    try:
        settings = describe_configs(client, TOPIC, [topic], keys=("cleanup.policy",))[topic]
    except ClientError as error:
        if is_denied(error) or isinstance(error, Unsupported):
            return None
        raise
    return any(setting.name == "cleanup.policy" and "compact" in (setting.value or "") for setting in settings)
