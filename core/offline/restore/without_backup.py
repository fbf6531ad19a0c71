"""Stands in for the backup of a cluster's metadata, when the newest one is missing or damaged.

The names in a bucket still show the ids of topics, their partitions, and the newest manifest of each tier.  They do not
show the names or the settings of topics.  So a topic that no intact backup has is called `recovered-ID`, has one
replica, and keeps its records for ever.
"""

from odradek.core.config.tiering import ENABLE
from odradek.core.controller.state import records
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.features.tiering.layout.backup_objects import MetadataBackup
from odradek.core.features.tiering.reconciling.receipts import parse_receipt
from odradek.core.log.partition.tier import Tier
from odradek.core.offline.restore.remains import Remains
from odradek.core.types import TopicId, TopicPartition

RECOVERED = "recovered-"
TIERED_SETTINGS = {ENABLE: "true", "cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
COMPACTED_SETTINGS = {"cleanup.policy": "compact"}


def completed(remains: Remains, older: MetadataBackup | None) -> MetadataBackup:
    """Reconstruct a lost cluster's metadata when its newest copy in the bucket cannot be read. This starts from the
    `older` copy, or from empty metadata, and adds all topics, partitions and uploaded ranges that the names of the
    bucket's objects show."""
    backup = older or MetadataBackup(0, Image("unknown"), {})
    image = backup.image
    listed = _listed_tiers(remains)
    tiers = {
        partition: tier for partition, tier in listed.items() if (partition, tier.generation) not in image.ended_tiers
    }
    logs = [*tiers, *(_partition_in(subject) for subject in remains.sizes if _is_copied_log(remains, subject))]
    counts: dict[TopicId, int] = {}
    for partition in logs:
        counts[partition.topic_id] = max(counts.get(partition.topic_id, 0), partition.partition + 1)
    for partition in (partition for report in remains.ends() for partition in report.spans):
        if partition.topic_id in counts:
            counts[partition.topic_id] = max(counts[partition.topic_id], partition.partition + 1)
    tiered = {partition.topic_id for partition in tiers}
    for topic_id, count in counts.items():
        _add_topic(image, topic_id, count, TIERED_SETTINGS if topic_id in tiered else COMPACTED_SETTINGS)
    for partition, tier in tiers.items():
        known = image.tiers.get(partition)
        if known is None or known.generation < tier.generation:
            image.tiers[partition] = tier
        elif known.generation == tier.generation and (known.end, known.number) < (tier.end, tier.number):
            image.tiers[partition] = tier._replace(start=known.start)
    return backup


def _add_topic(image: Image, topic_id: TopicId, partitions: int, settings: dict[str, str]) -> None:
    """Add the topic if the image lacks it, and the partitions that it lacks."""
    if topic_id not in image.topics_by_id:
        name = RECOVERED + topic_id.hex()
        image.apply(records.TopicRecord(name=name, topic_id=topic_id))
        for key, value in settings.items():
            image.apply(records.ConfigRecord(resource_type=TOPIC_RESOURCE, resource_name=name, name=key, value=value))
    known = image.topics_by_id[topic_id].partitions
    replicas = known[0].replicas if known else (0,)
    for number in range(len(known), partitions):
        image.apply(records.PartitionRecord(partition_id=number, topic_id=topic_id, replicas=replicas, isr=replicas))


def _is_copied_log(remains: Remains, subject: str) -> bool:
    return bool(remains.newest_first(subject, backup_objects.PART))


def _partition_in(folder: str) -> TopicPartition:
    """The partition of a folder whose name begins with TOPICID-PARTITION."""
    topic_id, number, *_ = folder.split("-")
    return TopicPartition(bytes.fromhex(topic_id), int(number))


def _listed_tiers(remains: Remains) -> dict[TopicPartition, Tier]:
    """Reconstruct each partition's `Tier`, the metadata of its uploaded records, from the names of the objects in
    the bucket. The newest manifest of the newest generation is used, and the start offset is that of the first stored
    segment."""
    tiers: dict[TopicPartition, Tier] = {}
    starts: dict[str, int] = {}
    sizes: dict[str, int] = {}
    for text, size in remains.bucket.listing(names.logs_of(remains.incarnation).rstrip("/")):
        name = names.parse_name(text)
        if (receipt := parse_receipt(text)) is not None and receipt.start < receipt.end:
            name = receipt.stem._replace(kind=names.MANIFEST)
            known = tiers.get(name.partition)
            if known is not None and (known.generation, known.end) == (name.generation, name.offset):
                continue
            text = name.text  # The manifest is lost, unless it is the next object. Its segments may be intact.
        if name is None or name.kind == names.PAGE:
            continue
        if name.kind != names.MANIFEST:
            starts.setdefault(name.folder, name.offset)
            sizes[name.folder] = sizes.get(name.folder, 0) + size
            continue
        partition = _partition_in(name.folder.split("/")[-2])
        start = starts.get(name.folder, name.offset)
        tier = Tier(name.generation, name.number, start, name.offset, manifest=text, manifest_size=max(1, size))
        known = tiers.get(partition)
        if known is None or (known.generation, known.end, known.number) <= (tier.generation, tier.end, tier.number):
            tiers[partition] = tier._replace(size=sizes.get(name.folder, 0))
    return tiers
