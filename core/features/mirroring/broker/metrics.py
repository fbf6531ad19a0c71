"""This module defines the metrics of the mirrored partitions that this node leads.

They come from the mirror's reports, so a mirror that is not running shows in the age of its last report.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from odradek.core.features.mirroring.key import MIRRORING
from odradek.core.metrics.metric import Metric, Source, Table

if TYPE_CHECKING:
    from odradek.core.wire.mirrors import MirrorStatus

OWN = "odradek_mirror"


def _statuses(source: Source) -> Iterator[tuple[str, MirrorStatus] | None]:
    broker = source.node.broker
    for topic_id in list(broker.metadata.image.mirrors.topics) if broker.topics else ():
        topic = broker.topics_by_id.get(topic_id)
        for leader in () if topic is None else tuple(topic.leaders):
            if leader is not None and leader.log.mirrored and topic_id in broker.metadata.image.mirrors.topics:
                yield leader.name, MIRRORING.of(broker).status(leader)
            else:
                yield None


def _seconds(ms: int) -> float | None:
    return ms / 1000 if ms >= 0 else None


PARTITIONS = Table(
    _statuses,
    ("topic", "partition"),
    lambda entry: (entry[0], entry[1].partition_index),
    each=(
        Metric(
            f"{OWN}_lag_records",
            "Offsets that the source had at the mirror's last report, and that are not committed here.",
            lambda entry: max(0, entry[1].source_end - entry[1].high_watermark) if entry[1].source_end >= 0 else None,
        ),
        Metric(
            f"{OWN}_current_timestamp_seconds",
            "The last time at which the source had nothing that is not here by now.",
            lambda entry: _seconds(entry[1].current_ms),
        ),
        Metric(
            f"{OWN}_report_timestamp_seconds",
            "When the mirror last reported to this leader.",
            lambda entry: _seconds(entry[1].reported_ms),
        ),
        Metric(
            f"{OWN}_stopped",
            "1 if the mirror reports that it cannot continue.",
            lambda entry: int(bool(entry[1].problem)),
        ),
        Metric(f"{OWN}_resets", "How often the partition was copied anew.", lambda entry: entry[1].resets),
    ),
    role="broker",
)

TABLES = (PARTITIONS,)
