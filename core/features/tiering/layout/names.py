"""This module builds and parses the names of a tier's objects.

    INCARNATION/logs/TOPICID-PARTITION-GENERATION/OFFSET-NUMBER-SALT.KIND

OFFSET is the first offset of a segment, or the end offset of a page or a manifest. The controller numbers its decisions
about a tier, and NUMBER identifies the only decision that can be the first to refer to the object. The janitor uses it
to recognise garbage.

Invariant: a name is used for one content only. The names of one folder sort by their offsets.
"""

import re
from typing import Final, NamedTuple

from odradek.core.types import Offset, TopicId, TopicPartition

MANIFEST: Final = "manifest"
PAGE: Final = "page"
INDEX: Final = "index"
PRODUCERS: Final = "producers"

_FOLDER: Final = re.compile(r"[0-9a-f]{32}/logs/[0-9a-f]{32}-[0-9]{1,10}-([0-9]{1,19})/")
_NAME: Final = re.compile(r"([0-9]{20})-([0-9]{1,19})-([0-9a-f]{16})\.(manifest|page|index|producers|[0-9]{1,10}\.log)")


class ObjectName(NamedTuple):
    """The parsed name of an object in the bucket that holds or lists uploaded records of a partition."""

    folder: str
    """The prefix of all objects of the tier. It ends with a slash."""
    offset: Offset
    number: int
    salt: int
    kind: str

    @property
    def text(self) -> str:
        """The name in the store."""
        return f"{self.folder}{self.offset:020}-{self.number}-{self.salt:016x}.{self.kind}"

    @property
    def generation(self) -> int:
        """The `Tier.generation` in the object's name. A partition gets a new generation when tiering is switched off
        and on again."""
        return int(self.folder[:-1].rpartition("-")[2])

    @property
    def partition(self) -> TopicPartition:
        """The partition to whose tier the object belongs."""
        return partition_in(self.folder)

    @property
    def is_part(self) -> bool:
        """Whether the object holds batches."""
        return self.kind.endswith(".log")


def incarnation_in(text: str) -> bytes:
    """Return the id of the cluster in whose folder an object or a tier's folder lies."""
    return bytes.fromhex(text.partition("/")[0])


def topic_in(text: str) -> TopicId:
    """Return the id of the topic to whose tier an object belongs."""
    return bytes.fromhex(text.split("/")[2].partition("-")[0])


def partition_in(text: str) -> TopicPartition:
    """Return the partition to whose tier an object or a folder belongs."""
    topic_id, index, _ = text.split("/")[2].split("-")
    return TopicPartition(bytes.fromhex(topic_id), int(index))


def logs_of(incarnation: bytes) -> str:
    """Return the name prefix of the uploaded records of all partitions of a cluster. `incarnation` is the random id
    with which all of the cluster's object names begin."""
    return f"{incarnation.hex()}/logs/"


def tiers_of(incarnation: bytes, partition: TopicPartition) -> str:
    """Return the name prefix of all uploaded objects of one partition, in all its generations. A new generation begins
    when tiering is switched off and on again."""
    return f"{logs_of(incarnation)}{partition.topic_id.hex()}-{partition.partition}-"


def folder_of(incarnation: bytes, partition: TopicPartition, generation: int) -> str:
    """Return the name prefix of the objects that one partition has uploaded in one generation, which lasts from when
    tiering is switched on until it is switched off."""
    return f"{tiers_of(incarnation, partition)}{generation}/"


def part_kind(part: int) -> str:
    """Return the `kind` (the name suffix) of the object that holds part number `part` of a segment's batches."""
    return f"{part}.log"


def parse_name(text: str) -> ObjectName | None:
    """Parse the name of an object of a tier, or return None if the text is not such a name."""
    folder = _FOLDER.match(text)
    matched = None if folder is None else _NAME.fullmatch(text, folder.end())
    if folder is None or matched is None:
        return None
    name = ObjectName(folder[0], int(matched[1]), int(matched[2]), int(matched[3], 16), matched[4])
    return name if name.text == text else None
