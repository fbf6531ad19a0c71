"""This module derives the state and lag of each mirrored partition, for the command, the console and the health check.

It contacts only the target, which keeps the mirror's last report about each partition.

Invariant: `standings` is pure. A partition counts as caught up only if its report is recent.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.core.features.mirroring.client.clusters import is_restore
from odradek.core.features.mirroring.client.interface import error_text
from odradek.core.wire.mirrors import MIRRORING, PROMOTED, STATE_NAMES, DescribeMirrorsRequest, MirrorStatus
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import MirroredTopic, describe_mirrors

SILENT_MS = 30_000
"""A mirror that has not reported a partition for this long counts as silent. A running mirror reports each partition at
least every ten seconds."""

NO_MIRROR = "no mirror reports: start odradek mirror run"
NO_RESTORE = "a restore has not ended: if none runs, continue it with odradek restore --resume"

CAUGHT_UP, BEHIND, STOPPED, UNKNOWN = "caught up", "behind", "stopped", "unknown"


class Standing(NamedTuple):
    """The status of one mirrored partition. A value that is not known is None."""

    place: TopicPartition
    state: str
    """`CAUGHT_UP`, `BEHIND`, `STOPPED`, `UNKNOWN`, "promoting" or "promoted"."""
    end: int | None = None
    source_end: int | None = None
    lag: int | None = None
    """The number of offsets that the copy lacks."""
    lag_s: float | None = None
    """The time since the copy was last complete, or since it began."""
    problem: str = ""


def read_standings(client: Client) -> list[Standing]:
    """Read the status of all mirrored partitions. Raises `ClientError`.

    The result is empty if all mirrored topics are promoted, or if there are none; that case costs at most one request.
    """
    if not client.retry(client.any).has(DescribeMirrorsRequest):
        return []
    topics = describe_mirrors(client, partitions=False)
    return standings(describe_mirrors(client)) if any(topic.state != PROMOTED for topic in topics.values()) else []


def standings(topics: Mapping[str, MirroredTopic]) -> list[Standing]:
    """Return the status of each partition of these mirrored topics, in order. Topics that `odradek restore` is still
    filling are included, because a restore writes them as mirrored topics."""
    return [
        standing(TopicPartition(name, number), topic, row)
        for name, topic in topics.items()
        if topic.state != PROMOTED or not is_restore(topic.source_cluster_id)
        for number, row in enumerate(topic.partitions)
    ]


def standing(partition: TopicPartition, topic: MirroredTopic, status: MirrorStatus | None) -> Standing:
    state, now_ms = topic.state, topic.now_ms
    end = None if status is None or status.error_code else status.high_watermark
    if state != MIRRORING:
        return Standing(partition, STATE_NAMES[state], end)
    if status is None or end is None:
        return Standing(
            partition, UNKNOWN, problem="no leader answers" if status is None else error_text(status.error_code)
        )
    source_end = None if status.source_end < 0 else max(status.source_end, end)
    lag = None if source_end is None else source_end - end
    age_s = None if status.current_ms < 0 else round(max(0, now_ms - status.current_ms) / 1000, 1)
    if status.reported_ms < 0 or now_ms - status.reported_ms > SILENT_MS:
        why = NO_RESTORE if is_restore(topic.source_cluster_id) else NO_MIRROR
        return Standing(partition, STOPPED, end, source_end, lag, age_s, why)
    if status.problem:
        return Standing(partition, STOPPED, end, source_end, lag, age_s, status.problem)
    if lag == 0:
        return Standing(partition, CAUGHT_UP, end, source_end, 0, 0.0)
    return Standing(partition, BEHIND, end, source_end, lag, age_s)


ORDER = (STOPPED, UNKNOWN, BEHIND, STATE_NAMES[2], CAUGHT_UP, STATE_NAMES[3])
"""The states of mirrored partitions, in order of precedence. A topic is shown with the first of these states that any
of its partitions has."""


class TopicStanding(NamedTuple):
    """The status of one mirrored topic: the sum of its partitions' lags, their largest age, and the first problem."""

    name: str
    state: str
    partitions: list[Standing]
    lag: int | None
    lag_s: float | None
    problem: str


def by_topic(rows: Iterable[Standing]) -> list[TopicStanding]:
    topics: dict[str, list[Standing]] = {}
    for row in rows:
        topics.setdefault(row.place.topic, []).append(row)
    summaries = []
    for name, some in topics.items():
        worst, lags = min(some, key=lambda row: ORDER.index(row.state)), [r.lag for r in some if r.lag is not None]
        lag_s = max((row.lag_s for row in some if row.lag_s is not None), default=None)
        summaries.append(TopicStanding(name, worst.state, some, sum(lags) if lags else None, lag_s, worst.problem))
    return summaries
