"""This module defines the metrics of the trash."""

from typing import NamedTuple

from odradek.core.log.files.trash_names import Reason
from odradek.core.metrics.metric import Kind, Metric, Source, Table


class TrashUsage(NamedTuple):
    """What the trash of a node holds for one reason."""

    reason: Reason
    entries: int = 0
    size: int = 0


def _usage(source: Source) -> list[TrashUsage]:
    trash = source.node.broker.trash
    if trash is None:
        return [TrashUsage(reason) for reason in Reason]
    return [TrashUsage(reason, trash.counts[reason], trash.sizes[reason]) for reason in Reason]


USAGE = Table(
    _usage,
    ("reason",),
    lambda share: (share.reason.value,),
    each=(
        Metric("odradek_trash_entries", "Entries in the trash of this node.", lambda share: share.entries),
        Metric("odradek_trash_bytes", "Bytes in the trash of this node.", lambda share: share.size),
    ),
)

TOTALS = Table(
    lambda source: (source.node.broker,),
    each=(
        Metric(
            "odradek_trash_evicted_bytes_total",
            "Bytes that were erased from the trash before their time, because space was needed.",
            lambda broker: 0 if broker.trash is None else broker.trash.evicted_bytes,
            Kind.COUNTER,
        ),
    ),
)

TABLES = (USAGE, TOTALS)
