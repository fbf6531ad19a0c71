"""This module restores the topics of a backup with their original offsets, into a cluster that supports that.
`placing.py` appends the batches.

Invariant: the records of a batch stay as they are. A batch loses its producer id: a backup has no markers, and no
producer continues in a restored topic.
"""

from collections.abc import Collection, Iterator, Mapping
from functools import partial

from odradek.core.records.batch import HEADER_BYTES, TRANSACTIONAL_BIT, pack, seal
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_SEQUENCE, Buffer
from odradek.core.wire.mirrors import MIRRORING, RESET, MirrorChange
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Tally
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import alter_mirrors, describe_mirrors, has_mirrors
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.errors import is_denied
from odradek.io.tools.backup.appending import LogToPlace
from odradek.io.tools.backup.archive import Manifest
from odradek.io.tools.backup.backup_log import BackupLog
from odradek.io.tools.backup.placing import NewTopic, id_of, place_topics
from odradek.io.tools.backup.resumed import EarlierPart, report_earlier_losses
from odradek.io.tools.backup.target import Target

FOREIGN = "has records that are not from this backup"


def keepable(target: Target, manifest: Manifest, keep_offsets: bool) -> list[str]:
    """Return the topics that will be restored with their original offsets. These are the topics that an earlier attempt
    began to restore in that way and, if `keep_offsets` is true, the missing topics for which this client has the
    permission. The result is empty if the cluster cannot keep offsets.
    """
    connected = target.client
    if not has_mirrors(connected):
        return []
    begun = []
    opened = []
    for name, known in describe_mirrors(connected, manifest.topics, partitions=False).items():
        if known.source_topic_id == id_of(_origin(manifest, name)):
            begun.append(name)
            if known.state != MIRRORING:
                opened.append(name)
        elif known.state == MIRRORING:
            raise Failed(
                f"topic {name} is a copy of {known.source_cluster_id}, not of this backup: delete it with its records"
            )
    _report_use(target, manifest, opened)
    missing = [name for name in manifest.topics if name not in target.existing_topics]
    # A reset of a missing topic changes nothing, and needs the same rights.
    tried = alter_mirrors(connected, [MirrorChange(name=name, operation=RESET) for name in missing if keep_offsets])
    denied = [name for name, error in tried.errors.items() if is_denied(error)]
    if denied:
        target.reporter.warn_harmless(f"Warning: {len(denied)} topics cannot keep their offsets: {tried[denied[0]]}")
    return [*begun, *(name for name in tried if name not in denied)]


def _report_use(target: Target, manifest: Manifest, names: list[str]) -> None:
    """Report the restored topics that producers have written to since, because they no longer equal the backup."""
    ends = {TopicPartition(name, n): log.end for name in names for n, log in enumerate(manifest.topics[name].logs)}
    present = offsets_at(target.client, dict.fromkeys(ends, LATEST))
    for name in dict.fromkeys(partition.topic for partition, end in ends.items() if present[partition] > end):
        target.errors.append(f"topic {name} {FOREIGN}: it was restored earlier and is in use, so it stays as it is")


def foreign(partition: TopicPartition) -> Failed:
    """Return the error for a partition that has records which did not come from this backup."""
    return Failed(
        f"{partition} {FOREIGN}, or that a second restore has written at the same time: if they are not needed, stop "
        "its producers, and delete it with its records"
    )


def _origin(manifest: Manifest, name: str) -> str:
    return f"backup/{manifest.cluster_id}/{manifest.at_ms}/{manifest.topics[name].folder}"


def keep(
    connected: Client,
    manifest: Manifest,
    names: Collection[str],
    checked: Mapping[TopicPartition, BackupLog],
    progress: Tally,
) -> None:
    """Restore the named topics from the files of their partitions, or complete them."""
    logs = {at: LogToPlace(at, log.saved.start, log.saved.end, partial(_anonymous, log)) for at, log in checked.items()}
    topics = []
    for name in names:
        topic = manifest.topics[name]
        own_logs = [logs[TopicPartition(name, number)] for number in range(len(topic.logs))]
        topics.append(NewTopic(name, topic.replicas, topic.configs, own_logs, _origin(manifest, name)))
    earlier_parts = [
        EarlierPart(logs[partition], end, manifest.topics[partition.topic].is_compacted, checked[partition].damage)
        for partition, end in place_topics(connected, topics, progress).items()
    ]
    report_earlier_losses(connected, earlier_parts)


def _anonymous(log: BackupLog, offset: int) -> Iterator[Buffer]:
    for header, batch in log.batches(offset):
        if header.has_producer:
            plain = header._replace(producer_id=NO_PRODUCER, producer_epoch=NO_EPOCH, base_sequence=NO_SEQUENCE)
            batch[:HEADER_BYTES] = pack(plain._replace(attributes=header.attributes & ~TRANSACTIONAL_BIT))
            seal(batch)
        yield batch
