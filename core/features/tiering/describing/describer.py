"""This module keeps the description of the cluster in the bucket up to date, so that the cluster can be restored from
it.

Each broker runs one round per interval. A step that fails is left to the next round. No round begins while the
metadata may be older than the bucket (`reconciler.py`).

1. Delete the objects that have been replaced.
2. Store the metadata, if this is the live broker with the lowest id.
3. Begin the copies of compacted logs (`copies`), and store the offsets of the partitions that this broker leads.

Invariant: the newest complete description of each subject that exists is never deleted, nor is a segment that it names.
A broker deletes only what is older than an object that it stored itself, an interval or more ago.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.work import Computation, Sweep
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.effects import DeleteObject, ListObjects, PutObject
from odradek.core.events import ObjectDone, ObjectFailed
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreCalls
from odradek.core.features.tiering.describing.copies import Copies, StoredCopy
from odradek.core.features.tiering.describing.janitor import Horizon
from odradek.core.features.tiering.describing.rivals import MARK_TEXT, Rivals
from odradek.core.features.tiering.layout import description
from odradek.core.features.tiering.layout.description import (
    CLUSTER,
    ENDS,
    DescribedCluster,
    DescriptionName,
    WriterStamp,
)
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Now, Offset, TopicId, TopicPartition, WallMs

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices
    from odradek.core.features.tiering.reconciling.reconciler import Reconciler, Timeline

FIRST_MS_MAX: Final = 5_000
"""The longest delay before a broker first updates the cluster's backup in the bucket. That update comes early, because
it also shows whether the bucket can be used."""

PAGE_NAMES: Final = 500
DELETES_AT_ONCE: Final = 4
VISIT_WORK: Final = 5

Release = Callable[[Horizon, Now, Out], None]
"""A callback that tells the janitor, which deletes unused objects, which uploaded segments the oldest kept backup of
the metadata names. The janitor must keep those."""


class StoredCluster(NamedTuple):
    """A backup of the cluster's metadata that is stored in the bucket: the stamp in its object's name, and its
    content."""

    stamp: WriterStamp
    image: Image
    timeline: Timeline


class Describer:
    """Writes this broker's share of the cluster's description, which is the backup in the bucket from which the cluster
    can be restored. One periodic update is called a round."""

    __slots__ = (
        "_broker",
        "_calls",
        "_cluster",
        "_deleting",
        "_encoded_ends",
        "_ends",
        "_epoch",
        "_failed",
        "_more_after",
        "_names",
        "_reconciler",
        "_release",
        "_replacing",
        "_to_delete",
        "copies",
        "described_at",
        "rivals",
    )  # fmt: skip

    def __init__(
        self, broker: TieringServices, calls: StoreCalls, reconciler: Reconciler, release: Release, now: Now
    ) -> None:
        self._broker = broker
        self._calls = calls
        self._reconciler = reconciler
        self._release = release
        self.copies = Copies(broker, calls, self._name)
        self.rivals = Rivals(broker.config.node_id)
        self.described_at: WallMs = 0
        """When this broker last found its share of the cluster's backup up to date, not counting the copies of
        compacted logs; 0 for never."""
        self._names = 0
        self._epoch = 0
        self._cluster: StoredCluster | None = None
        self._ends: WriterStamp | None = None
        self._replacing: dict[str, StoredCopy] = {}
        """The backups of compacted logs, by folder, that were complete when the last periodic update ended. The older
        objects that they replace may be deleted."""
        self._to_delete: deque[str] = deque()
        """The names of the replaced objects that wait for their deletion."""
        self._deleting = 0
        self._more_after = ""
        """The object name after which the listing continues; empty after its last page."""
        self._failed = False
        self._encoded_ends: list[bytes] = []
        """The log start offset and the high watermark, encoded, of each led partition that the current update of the
        backup has visited."""
        broker.timers.set(self, now.mono + min(FIRST_MS_MAX, self._interval_ms) * MS)

    @property
    def _interval_ms(self) -> int:
        return self._broker.config.remote_storage_description_interval_ms

    @property
    def _is_first(self) -> bool:
        return self._broker.metadata.image.live_brokers()[:1] == [self._broker.config.node_id]

    @property
    def _may_describe(self) -> bool:
        has_folder = bool(self._broker.metadata.image.incarnation)
        return has_folder and self._reconciler.is_all_settled and not self._reconciler.is_superseded

    def _name(self, subject: str, kind: str) -> DescriptionName:
        broker = self._broker
        self._names += 1
        self._epoch = max(self._epoch, broker.epoch)
        stamp = WriterStamp(broker.metadata.applied, self._epoch, self._names)
        return DescriptionName(broker.metadata.image.incarnation, subject, stamp, kind)

    def expire(self, now: Now, out: Out) -> None:
        """Start a round of updating the cluster's description in the bucket, or postpone it if the broker is not
        ready."""
        broker = self._broker
        self._failed = False
        self._epoch = max(self._epoch, broker.epoch)
        if not broker.ready or not self._may_describe:
            broker.timers.set(self, now.mono + min(FIRST_MS_MAX, self._interval_ms) * MS)
        else:
            self.rivals.begin(self._epoch)
            self._list("", now, out)

    # Deleting ----------------------------------------------------------------------------------------------------

    def _list(self, after: str, now: Now, out: Out) -> None:
        folder = description.folder_of(self._broker.metadata.image.incarnation)
        self._calls.send_request(ListObjects(folder, after, PAGE_NAMES, None), self._listed, now, out)

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        names = [name for name, _ in event.value] if isinstance(event, ObjectDone) else []
        self._failed = isinstance(event, ObjectFailed)
        self._more_after = names[-1] if len(names) == PAGE_NAMES else ""
        mark = description.mark_of(self._broker.metadata.image.incarnation)
        if not self._failed:
            self.rivals.listed(mark, names, not self._more_after, now, out)
        if not self.rivals.evidence:
            self._to_delete.extend(name for name in names if self._is_replaced(description.parse_name(name)))
            self._delete(now, out)
        elif self._failed or self.rivals.evidence == mark:
            self._describe_cluster(now, out)
        else:
            self._calls.send_request(PutObject(mark, (MARK_TEXT,), None), self._marked, now, out)

    def _marked(self, event: Completion, now: Now, out: Out) -> None:
        self._describe_cluster(now, out)

    def _is_replaced(self, name: DescriptionName | None) -> bool:
        if name is None:
            return False
        copy = self._replacing.get(name.subject)
        if copy is not None:
            return name.stamp < copy.stamp and name.stamp not in copy.pieces
        if name.subject == description.subject_of_node(self._broker.config.node_id):
            return self._ends is not None and name.stamp < self._ends
        if self._cluster is None or name.stamp >= self._cluster.stamp:
            return False
        first, _, last = name.subject.partition("-")
        if first in (CLUSTER, "node"):
            return name.subject == CLUSTER or int(last) not in self._cluster.image.brokers
        return not self._needs_copies(bytes.fromhex(first), self._cluster.image)

    def _needs_copies(self, topic_id: TopicId, described: Image) -> bool:
        then, topic = described.topics_by_id.get(topic_id), self._broker.topics_by_id.get(topic_id)
        if then is None or topic is None:
            return then is not None
        was_compacted = "compact" in described.settings(TOPIC_RESOURCE, then.name).get("cleanup.policy", "")
        return was_compacted or "compact" in topic.config.cleanup_policy

    def _delete(self, now: Now, out: Out) -> None:
        while self._to_delete and self._deleting < DELETES_AT_ONCE:
            self._deleting += 1
            self._calls.send_request(DeleteObject(self._to_delete.popleft(), None), self._deleted, now, out)
        if self._deleting:
            return
        if self._more_after and not self._failed:
            self._list(self._more_after, now, out)
            return
        if self._cluster is not None and self._is_first and self.rivals.has_full_listing:
            # Objects that cannot be deleted must not stop this: a restore takes the newest description.
            self._release(
                Horizon.of(self._cluster.image, self._cluster.stamp.applied, self._cluster.timeline), now, out
            )
        self._describe_cluster(now, out)

    def _deleted(self, event: Completion, now: Now, out: Out) -> None:
        self._deleting -= 1
        if isinstance(event, ObjectFailed):
            self._failed = True
            self._to_delete.clear()
        self._delete(now, out)

    # Storing -----------------------------------------------------------------------------------------------------

    def _describe_cluster(self, now: Now, out: Out) -> None:
        broker = self._broker
        self._failed = False
        if not self._may_describe:
            broker.timers.set(self, now.mono)
            return
        if not self._is_first:
            self._cluster = None
        elif self._cluster is None or self._cluster.stamp.applied != broker.metadata.applied:
            defaults = {
                key: text for key, text in broker.config.properties.items() if key.startswith(description.DEFAULTS)
            }
            cluster = DescribedCluster(now.wall, broker.metadata.image.copy(), defaults)
            name = self._name(CLUSTER, CLUSTER)
            encoded = partial(self._encoded, name, StoredCluster(name.stamp, cluster.image, self._reconciler.timeline))
            task = Computation(broker.scheduler, partial(description.encoding_cluster, cluster), encoded)
            broker.scheduler.run(self, task, now, out)
            return
        self._describe_logs(now, out)

    def _encoded(self, name: DescriptionName, stored: StoredCluster, data: bytes, now: Now, out: Out) -> None:
        self._calls.send_request(PutObject(name.text, (data,), None), partial(self._cluster_put, stored), now, out)

    def _cluster_put(self, stored: StoredCluster, event: Completion, now: Now, out: Out) -> None:
        self._failed = isinstance(event, ObjectFailed)
        if not self._failed:
            self._cluster = stored
        self._describe_logs(now, out)

    def _describe_logs(self, now: Now, out: Out) -> None:
        broker = self._broker
        self._replacing = self.copies.stored()
        put = partial(self._put_ends, now.wall, broker.metadata.applied)
        broker.scheduler.run(self, Sweep(broker.scheduler, broker.replicas.by_partition, self._visit, put), now, out)

    def _visit(self, partition: TopicPartition, now: Now, out: Out) -> int:
        leader = self._broker.replicas.by_partition.get(partition)
        if isinstance(leader, Leader) and leader.failure is None:
            self._encoded_ends.append(description.encode_end(partition, leader.log.earliest, leader.high_watermark))
            self.copies.visit(leader, now)
        return VISIT_WORK

    def _put_ends(self, at: WallMs, applied: Offset, now: Now, out: Out) -> None:
        name = self._name(description.subject_of_node(self._broker.config.node_id), ENDS)
        self.rivals.storing(name.stamp)
        data, self._encoded_ends = description.encode_ends(at, applied, self._encoded_ends), []
        self._calls.send_request(PutObject(name.text, (data,), None), partial(self._ends_put, name.stamp, at), now, out)

    def _ends_put(self, stamp: WriterStamp, at: WallMs, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectDone):
            self._ends = stamp
            if not self._failed:
                self.described_at = at
        self._broker.timers.set(self, now.mono + self._interval_ms * MS)
