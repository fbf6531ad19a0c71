"""This module defines the names and the encoding of the objects of a cluster's backup in its bucket.

`BackupWriter` and `LogCopy` write these objects, and `odradek restore --from-bucket` reads them.

    INCARNATION/description/cluster/STAMP.cluster          the metadata, without secret settings and tokens
    INCARNATION/description/node-ID/STAMP.ends             the offsets of the partitions that a broker leads
    INCARNATION/description/TOPICID-PARTITION/STAMP.copy   the list of parts of a compacted log
    INCARNATION/description/TOPICID-PARTITION/STAMP.log    a part: whole batches
    INCARNATION/description/0-disputed                     the mark of `backup/clones.py`

Invariant: the names in one folder sort by age, whichever broker wrote them, and no name is used twice.
"""

import json
import re
import struct
from collections.abc import Iterable, Iterator, Mapping
from itertools import starmap
from typing import Any, Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.config.broker import BROKER
from odradek.core.controller.state import records
from odradek.core.controller.state.image import BROKER_RESOURCE, Image
from odradek.core.controller.state.records import ConfigRecord, MetadataRecord
from odradek.core.features.tiering.layout.formats import DamagedObject, checked_body, with_crc
from odradek.core.security.sasl.records import DelegationTokenRecord
from odradek.core.types import Buffer, Offset, TopicPartition, WallMs
from odradek.core.wire.primitives import WireError

CLUSTER: Final = "cluster"
ENDS: Final = "ends"
COPY: Final = "copy"
PART: Final = "log"

DEFAULTS: Final = ("log.cleanup.policy", "log.local.retention.", "log.message.timestamp.type", "log.retention.")
"""The name prefixes of the broker settings that decide which records a topic keeps."""

RECORD_WORK: Final = 4

_NAME: Final = re.compile(
    r"([0-9a-f]{32})/description/(cluster|node-[0-9]{1,10}|[0-9a-f]{32}-[0-9]{1,10})/"
    r"([0-9]{20})-([0-9]{20})-([0-9]{12})\.(cluster|ends|copy|log)"
)
_CLUSTER_MAGIC, _ENDS_MAGIC, _COPY_MAGIC = b"ODM1", b"ODE1", b"ODC1"
_HEAD: Final = struct.Struct(">qq")
_END: Final = struct.Struct(">16siqq")
_PART: Final = struct.Struct(">qqqqqq")


class WriterStamp(NamedTuple):
    """The part of an object's name that orders it by age, across brokers and restarts."""

    applied: Offset
    """The offset up to which the writer had applied the metadata log."""
    broker_epoch: int
    number: int
    """A counter of the names that the writer's process has made."""


class BackupObjectName(NamedTuple):
    """The parsed name of an object of the cluster's backup in the bucket."""

    incarnation: bytes
    subject: str
    """The folder, which says what is backed up: the cluster, a node or a partition."""
    stamp: WriterStamp
    kind: str

    @property
    def text(self) -> str:
        """The name in the store."""
        applied, epoch, number = self.stamp
        return f"{folder_of(self.incarnation)}/{self.subject}/{applied:020}-{epoch:020}-{number:012}.{self.kind}"


def folder_of(incarnation: bytes) -> str:
    """Return the folder that holds all objects of a cluster's backup. `incarnation` is the random id
    with which all of the cluster's object names begin."""
    return f"{incarnation.hex()}/description"


def mark_of(incarnation: bytes) -> str:
    """Return the name of the object that a broker stores when it finds that a clone of this cluster writes to the same
    bucket. That object stops all deletions (see `backup/clones.py`). It sorts first in its folder."""
    return f"{folder_of(incarnation)}/0-disputed"


def subject_of(partition: TopicPartition) -> str:
    """Return the subfolder that holds the copies of a compacted log."""
    return f"{partition.topic_id.hex()}-{partition.partition}"


def subject_of_node(node: int) -> str:
    """Return the subfolder that holds the offsets of the partitions that a broker leads."""
    return f"node-{node}"


def parse_name(text: str) -> BackupObjectName | None:
    """Parse the name of an object of a cluster's backup, or return None if the text is not such a name."""
    matched = _NAME.fullmatch(text)
    if matched is None:
        return None
    return BackupObjectName(
        bytes.fromhex(matched[1]), matched[2], WriterStamp(*map(int, matched.group(3, 4, 5))), matched[6]
    )


# The metadata ---------------------------------------------------------------------------------------------------------


class MetadataBackup(NamedTuple):
    """The metadata of the cluster at the time `at`, as its backup in the bucket stores it."""

    at: WallMs
    image: Image
    defaults: Mapping[str, str]
    """The writer's settings whose names begin with one of `DEFAULTS`."""


def encoding_cluster(cluster: MetadataBackup) -> Sliced[bytes]:
    """Encode the metadata for its backup: a line of JSON, then each metadata record with its length. This generator
    yields between portions of the work, and the metadata image must not change until it ends."""
    head = {"at": cluster.at, "cluster_id": cluster.image.cluster_id, "defaults": dict(cluster.defaults)}
    body = bytearray(json.dumps(head).encode() + b"\n")
    for record in _without_secrets(cluster.image):
        data = records.encode(record)
        body += len(data).to_bytes(4, "big") + data
        yield RECORD_WORK
    return with_crc(_CLUSTER_MAGIC, bytes(body))


def _without_secrets(image: Image) -> Iterator[MetadataRecord]:
    for record in image.records():
        if isinstance(record, ConfigRecord) and record.resource_type == BROKER_RESOURCE:
            if record.name in BROKER and not BROKER[record.name].sensitive:
                yield record
        elif not isinstance(record, DelegationTokenRecord):
            yield record


def decode_cluster(data: Buffer) -> MetadataBackup:
    """Decode an object of the kind `CLUSTER`. Raises `DamagedObject`, as the other decoders do."""
    line, _, body = bytes(checked_body(_CLUSTER_MAGIC, data)).partition(b"\n")
    try:
        head, at = json.loads(line), 0
        cluster = MetadataBackup(int(head["at"]), Image(str(head["cluster_id"])), dict(head["defaults"]))
        while at < len(body):
            end = at + 4 + int.from_bytes(body[at : at + 4], "big")
            cluster.image.apply(records.decode(body[at + 4 : end]))
            at = end
    except WireError as error:
        raise DamagedObject(str(error)) from None
    except ValueError, TypeError, LookupError, AssertionError:
        raise DamagedObject("it does not describe a cluster") from None
    return cluster


# The offsets of a broker ----------------------------------------------------------------------------------------------


class LeaderOffsets(NamedTuple):
    """The offsets of the partitions that one broker led at the time `at`."""

    at: WallMs
    applied: Offset
    """The metadata log had no change from this offset until the time `at`."""
    spans: Mapping[TopicPartition, tuple[Offset, Offset]]
    """The log start offset and the high watermark of each partition."""


def encode_end(partition: TopicPartition, start: Offset, high_watermark: Offset) -> bytes:
    """Encode the log start offset and the high watermark of one partition, for `encode_ends`."""
    return _END.pack(*partition, start, high_watermark)


def encode_ends(at: WallMs, applied: Offset, entries: Iterable[bytes]) -> bytes:
    """Encode the backup object that holds the offsets of the partitions that a broker leads. `entries` come from
    `encode_end`."""
    return with_crc(_ENDS_MAGIC, _HEAD.pack(at, applied), *entries)


def decode_ends(data: Buffer) -> LeaderOffsets:
    """Decode an object of the kind `ENDS`, with the offsets of the partitions that a broker led."""
    (at, applied), entries = _table(checked_body(_ENDS_MAGIC, data), _HEAD, _END)
    return LeaderOffsets(
        at,
        applied,
        {TopicPartition(topic, number): (start, high_watermark) for topic, number, start, high_watermark in entries},
    )


# Compacted logs -------------------------------------------------------------------------------------------------------


class CopiedPart(NamedTuple):
    """One object of the copy of a compacted log: `size` bytes of batches, with the offsets from `base` to `next`."""

    stamp: WriterStamp
    base: Offset
    next: Offset
    size: int


class CopiedLog(NamedTuple):
    """The list of the parts that hold a compacted log, from `start` to its high watermark at the time `at`."""

    at: WallMs
    start: Offset
    parts: tuple[CopiedPart, ...]

    @property
    def end(self) -> Offset:
        """The offset after the last record."""
        return self.parts[-1].next if self.parts else self.start


def encode_copy(copy: CopiedLog) -> bytes:
    """Encode the backup object that lists the parts (objects with batches) of a compacted log."""
    entries = ((*part.stamp, *part[1:]) for part in copy.parts)
    return with_crc(_COPY_MAGIC, _HEAD.pack(copy.at, copy.start), *starmap(_PART.pack, entries))


def decode_copy(data: Buffer) -> CopiedLog:
    """Decode an object of the kind `COPY`, with the list of parts of a log."""
    (at, start), entries = _table(checked_body(_COPY_MAGIC, data), _HEAD, _PART)
    return CopiedLog(at, start, tuple(CopiedPart(WriterStamp(*entry[:3]), *entry[3:]) for entry in entries))


def _table(body: memoryview, head: struct.Struct, entry: struct.Struct) -> tuple[Any, Iterator[Any]]:
    if len(body) < head.size or (len(body) - head.size) % entry.size:
        raise DamagedObject(f"{len(body)} bytes are not whole rows")
    return head.unpack_from(body), entry.iter_unpack(body[head.size :])
