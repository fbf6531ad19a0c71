"""This module builds the part about the bucket in the report that a node gives to `odradek cluster health`."""

from collections.abc import Callable
from heapq import nlargest, nsmallest
from itertools import islice

from odradek.core.features.tiering.service import Tiering
from odradek.core.requests.node_state import QUARANTINED_MAX
from odradek.core.types import TopicPartition


def bucket_report(tiering: Tiering, visible_name: Callable[[str], str]) -> dict[str, object]:
    """The field `bucket` of the report: failing requests, the backlog of uploads, and partitions with a problem."""
    broker = tiering.broker
    failing, backlog = tiering.store_requests.health.failing, tiering.backlog
    unreadable = nsmallest(QUARANTINED_MAX, tiering.checks.unreadable(), key=lambda entry: entry.is_local)
    overdue = list(tiering.checks.overdue())
    longest = nlargest(QUARANTINED_MAX, overdue, key=lambda entry: entry.waited_ms)
    reconciler, image = tiering.reconciler, broker.metadata.image
    held = list(islice(reconciler.held(), QUARANTINED_MAX))
    affected = (TopicPartition(image.topics[entry.topic].topic_id, entry.partition) for entry in unreadable)
    starts = {partition: image.tiers[partition].start for partition in affected if partition in image.tiers}

    def named(partition: TopicPartition) -> list[object]:
        return [visible_name(broker.topics_by_id[partition.topic_id].name), partition.partition]

    return {
        "incarnation": broker.metadata.image.incarnation.hex(),
        "failing": [[name, failure.why, failure.detail] for name, failure in failing.items()],
        "pending": backlog.bytes,
        "behind_ms": backlog.waited_ms if backlog.is_behind else None,
        "url": broker.config.remote_storage_url or "",
        "unreadable": [entry._replace(topic=visible_name(entry.topic)) for entry in unreadable],
        "overdue": [entry._replace(topic=visible_name(entry.topic)) for entry in longest],
        "overdue_count": len(overdue),
        "disputed": tiering.is_disputed,
        "starts": [[*named(partition), start] for partition, start in starts.items()],
        "stranded": [named(elected.partition) for elected in held],
        "hold_reasons": [elected.hold for elected in held],
        "unreconciled": [named(partition) for partition in islice(reconciler.overdue(), QUARANTINED_MAX)],
        "unserved": list(islice(reconciler.unserved_folders(), QUARANTINED_MAX)),
    }
