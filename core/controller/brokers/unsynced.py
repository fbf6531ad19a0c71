"""This module keeps track of the logs that were written before their topic's durability became `sync`.

After a power cut, a replica of a `sync` topic stays eligible, because it has synced all that it acknowledged. That is
not yet true when the setting has just changed, and never becomes true for a broker that has lost power before. So the
change adds the topic to the `unsynced_topics` of each broker with a replica. A broker syncs those logs and says so in a
heartbeat (`cluster.sync_report`), which empties its list. `specs/Elr.tla` has these rules.

Invariant: a broker has synced all that it has acknowledged in a `sync` topic, unless its registration lists the topic.
"""

from collections.abc import Iterable, Sequence

from odradek.core.controller.partitions.partitions import PartitionChanges, view_after
from odradek.core.controller.state import level
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import RegisteredBroker
from odradek.core.controller.state.view import View
from odradek.core.types import NodeId, TopicId


def changes_for_durability(view: View, records: Sequence[r.MetadataRecord]) -> list[r.MetadataRecord]:
    """Return the records that must be written together with the changed settings in `records`."""
    is_set = any(isinstance(record, r.ConfigRecord) and record.name == "durability" for record in records)
    if not is_set or not level.reached(view.image, level.UNSYNCED_TOPICS):
        return []
    before, after = PartitionChanges(view), PartitionChanges(view_after(view, records))
    synced: set[TopicId] = set()
    added: dict[NodeId, set[TopicId]] = {}
    for topic in view.image.topics.values():
        if after.election_settings(topic).synced:
            synced.add(topic.topic_id)
            if not before.election_settings(topic).synced:
                for partition in topic.partitions:
                    for node in partition.replicas:
                        added.setdefault(node, set()).add(topic.topic_id)
    # A topic that is deleted, or no longer `sync`, leaves the lists: no broker would ever sync it.
    return [
        _listing(broker, synced & broker.unsynced_topics | added.get(node, set()))
        for node, broker in sorted(view.image.brokers.items())
        if node in added or not broker.unsynced_topics <= synced
    ]


def confirmed(broker: RegisteredBroker, completed_request: int) -> list[r.MetadataRecord]:
    """Return the record that empties the list of a broker, if its heartbeat is about the current list."""
    return [_listing(broker, ())] if broker.unsynced_topics and completed_request == broker.sync_request else []


def _listing(broker: RegisteredBroker, topics: Iterable[TopicId]) -> r.BrokerRegistrationChangeRecord:
    return r.BrokerRegistrationChangeRecord(
        broker_id=broker.node_id, broker_epoch=broker.epoch, unsynced_topics=tuple(sorted(topics))
    )
