"""This module builds the part about the bucket in the report that a node gives to `odradek cluster health`."""

from collections.abc import Callable
from heapq import nsmallest

from odradek.core.features.tiering.service import Tiering
from odradek.core.requests.node_state import QUARANTINED_MAX


def bucket_report(tiering: Tiering, visible_name: Callable[[str], str]) -> dict[str, object]:
    """The field `bucket` of the report: failing requests, the backlog of uploads, and partitions with a problem."""
    broker = tiering.broker
    failing, backlog = tiering.calls.condition.failing, tiering.backlog
    unreadable = nsmallest(QUARANTINED_MAX, tiering.checks.unreadable(), key=lambda entry: entry.is_local)
    return {
        "incarnation": broker.metadata.image.incarnation.hex(),
        "failing": [[name, failure.why, failure.detail] for name, failure in failing.items()],
        "pending": backlog.bytes,
        "behind_ms": backlog.waited_ms if backlog.is_behind else None,
        "url": broker.config.remote_storage_url or "",
        "unreadable": [entry._replace(topic=visible_name(entry.topic)) for entry in unreadable],
        "disputed": tiering.is_disputed,
        "stranded": [
            [visible_name(broker.topics_by_id[led.partition.topic_id].name), led.partition.partition]
            for led in list(tiering.stranded)[:QUARANTINED_MAX]
            if led.is_stranded and led.partition.topic_id in broker.topics_by_id
        ],
    }
