"""This module keeps the cluster's backup in the bucket up to date, so that the cluster can be restored from
it.

Each broker runs one round per interval. A step that fails is left to the next round. No round begins while the
metadata may be older than the bucket (`reconciler.py`).

1. Delete the objects that have been replaced.
2. Store the metadata, if this is the live broker with the lowest id.
3. Begin the copies of compacted logs (`copies`), and store the offsets of the partitions that this broker leads.

Invariant: the newest complete backup of each subject that exists is never deleted, nor is a segment that it names.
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
from odradek.core.features.tiering.backup.clones import MARK_TEXT, CloneDetector
from odradek.core.features.tiering.backup.copies import CompactedLogCopies, StoredCopy
from odradek.core.features.tiering.backup.janitor import Horizon
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.features.tiering.layout.backup_objects import (
    CLUSTER,
    ENDS,
    BackupObjectName,
    MetadataBackup,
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


class StoredMetadataBackup(NamedTuple):
    """A backup of the cluster's metadata that is stored in the bucket: the stamp in its object's name, and its
    content."""

    stamp: WriterStamp
    image: Image
    timeline: Timeline


class BackupWriter:
    """Writes this broker's share of the cluster's backup in the bucket, from which the cluster
    can be restored. One periodic update is called a round."""

    __slots__ = (
        "_broker",
        "_deleting",
        "_encoded_ends",
        "_ends",
        "_epoch",
        "_failed",
        "_metadata_backup",
        "_more_after",
        "_names",
        "_reconciler",
        "_release",
        "_replacing",
        "_store_requests",
        "_to_delete",
        "backed_up_at",
        "clone_detector",
        "copies",
    )  # fmt: skip

    def __init__(
        self, broker: TieringServices, store_requests: StoreRequests, reconciler: Reconciler, release: Release, now: Now
    ) -> None:
        self._broker = broker
        self._store_requests = store_requests
        self._reconciler = reconciler
        self._release = release
        self.copies = CompactedLogCopies(broker, store_requests, self._name)
        self.clone_detector = CloneDetector(broker.config.node_id)
        self.backed_up_at: WallMs = 0
        """When this broker last found its share of the cluster's backup up to date, not counting the copies of
        compacted logs; 0 for never."""
        self._names = 0
        self._epoch = 0
        self._metadata_backup: StoredMetadataBackup | None = None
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
    def _has_lowest_id(self) -> bool:
        return self._broker.metadata.image.live_brokers()[:1] == [self._broker.config.node_id]

    @property
    def _may_back_up(self) -> bool:
        has_folder = bool(self._broker.metadata.image.incarnation)
        return has_folder and self._reconciler.is_all_settled and not self._reconciler.is_superseded

    def _name(self, subject: str, kind: str) -> BackupObjectName:
        broker = self._broker
        self._names += 1
        self._epoch = max(self._epoch, broker.epoch)
        stamp = WriterStamp(broker.metadata.applied, self._epoch, self._names)
        return BackupObjectName(broker.metadata.image.incarnation, subject, stamp, kind)

    def renew(self, partition: TopicPartition) -> WriterStamp:
        """Let the next copy of a compacted log keep no part of the earlier ones. Returns a stamp between them."""
        if (copy := self.copies.by_partition.get(partition)) is not None:
            copy.is_outdated = True
        return self._name(backup_objects.subject_of(partition), ENDS).stamp

    def expire(self, now: Now, out: Out) -> None:
        """Start a round of updating the cluster's backup in the bucket, or postpone it if the broker is not
        ready."""
        broker = self._broker
        self._failed = False
        self._epoch = max(self._epoch, broker.epoch)
        if not broker.ready or not self._may_back_up:
            broker.timers.set(self, now.mono + min(FIRST_MS_MAX, self._interval_ms) * MS)
        else:
            self.clone_detector.begin(self._epoch)
            self._list("", now, out)

    # Deleting ----------------------------------------------------------------------------------------------------

    def _list(self, after: str, now: Now, out: Out) -> None:
        folder = backup_objects.folder_of(self._broker.metadata.image.incarnation)
        self._store_requests.send_request(ListObjects(folder, after, PAGE_NAMES, None), self._listed, now, out)

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        names = [name for name, _ in event.value] if isinstance(event, ObjectDone) else []
        self._failed = isinstance(event, ObjectFailed)
        self._more_after = names[-1] if len(names) == PAGE_NAMES else ""
        mark = backup_objects.mark_of(self._broker.metadata.image.incarnation)
        if not self._failed:
            self.clone_detector.listed(mark, names, not self._more_after, now, out)
        if not self.clone_detector.evidence:
            self._to_delete.extend(name for name in names if self._is_replaced(backup_objects.parse_name(name)))
            self._delete(now, out)
        elif self._failed or self.clone_detector.evidence == mark:
            self._back_up_metadata(now, out)
        else:
            self._store_requests.send_request(PutObject(mark, (MARK_TEXT,), None), self._marked, now, out)

    def _marked(self, event: Completion, now: Now, out: Out) -> None:
        self._back_up_metadata(now, out)

    def _is_replaced(self, name: BackupObjectName | None) -> bool:
        if name is None:
            return False
        copy = self._replacing.get(name.subject)
        if copy is not None:
            return name.stamp < copy.stamp and name.stamp not in copy.parts
        if name.subject == backup_objects.subject_of_node(self._broker.config.node_id):
            return self._ends is not None and name.stamp < self._ends
        if self._metadata_backup is None or name.stamp >= self._metadata_backup.stamp:
            return False
        first, _, last = name.subject.partition("-")
        if first in (CLUSTER, "node"):
            return name.subject == CLUSTER or int(last) not in self._metadata_backup.image.brokers
        return not self._needs_copies(bytes.fromhex(first), self._metadata_backup.image)

    def _needs_copies(self, topic_id: TopicId, backed_up: Image) -> bool:
        then, topic = backed_up.topics_by_id.get(topic_id), self._broker.topics_by_id.get(topic_id)
        if then is None or topic is None:
            return then is not None
        was_compacted = "compact" in backed_up.settings(TOPIC_RESOURCE, then.name).get("cleanup.policy", "")
        return was_compacted or "compact" in topic.config.cleanup_policy

    def _delete(self, now: Now, out: Out) -> None:
        while self._to_delete and self._deleting < DELETES_AT_ONCE:
            self._deleting += 1
            self._store_requests.send_request(DeleteObject(self._to_delete.popleft(), None), self._deleted, now, out)
        if self._deleting:
            return
        if self._more_after and not self._failed:
            self._list(self._more_after, now, out)
            return
        if self._metadata_backup is not None and self._has_lowest_id and self.clone_detector.has_full_listing:
            # Objects that cannot be deleted must not stop this: a restore takes the newest backup.
            self._release(
                Horizon.of(
                    self._metadata_backup.image, self._metadata_backup.stamp.applied, self._metadata_backup.timeline
                ),
                now,
                out,
            )
        self._back_up_metadata(now, out)

    def _deleted(self, event: Completion, now: Now, out: Out) -> None:
        self._deleting -= 1
        if isinstance(event, ObjectFailed):
            self._failed = True
            self._to_delete.clear()
        self._delete(now, out)

    # Storing -----------------------------------------------------------------------------------------------------

    def _back_up_metadata(self, now: Now, out: Out) -> None:
        broker = self._broker
        self._failed = False
        if not self._may_back_up:
            broker.timers.set(self, now.mono)
            return
        if not self._has_lowest_id:
            self._metadata_backup = None
        elif self._metadata_backup is None or self._metadata_backup.stamp.applied != broker.metadata.applied:
            defaults = {
                key: text for key, text in broker.config.properties.items() if key.startswith(backup_objects.DEFAULTS)
            }
            cluster = MetadataBackup(now.wall, broker.metadata.image.copy(), defaults)
            name = self._name(CLUSTER, CLUSTER)
            encoded = partial(
                self._encoded, name, StoredMetadataBackup(name.stamp, cluster.image, self._reconciler.timeline)
            )
            task = Computation(broker.scheduler, partial(backup_objects.encoding_cluster, cluster), encoded)
            broker.scheduler.run(self, task, now, out)
            return
        self._back_up_logs(now, out)

    def _encoded(self, name: BackupObjectName, stored: StoredMetadataBackup, data: bytes, now: Now, out: Out) -> None:
        self._store_requests.send_request(
            PutObject(name.text, (data,), None), partial(self._metadata_put, stored), now, out
        )

    def _metadata_put(self, stored: StoredMetadataBackup, event: Completion, now: Now, out: Out) -> None:
        self._failed = isinstance(event, ObjectFailed)
        if not self._failed:
            self._metadata_backup = stored
        self._back_up_logs(now, out)

    def _back_up_logs(self, now: Now, out: Out) -> None:
        broker = self._broker
        self._replacing = self.copies.stored()
        put = partial(self._put_ends, now.wall, broker.metadata.applied)
        broker.scheduler.run(self, Sweep(broker.scheduler, broker.replicas.by_partition, self._visit, put), now, out)

    def _visit(self, partition: TopicPartition, now: Now, out: Out) -> int:
        leader = self._broker.replicas.by_partition.get(partition)
        if isinstance(leader, Leader) and leader.failure is None:
            self._encoded_ends.append(backup_objects.encode_end(partition, leader.log.earliest, leader.high_watermark))
            self.copies.visit(leader, now)
        return VISIT_WORK

    def _put_ends(self, at: WallMs, applied: Offset, now: Now, out: Out) -> None:
        name = self._name(backup_objects.subject_of_node(self._broker.config.node_id), ENDS)
        self.clone_detector.storing(name.stamp)
        data, self._encoded_ends = backup_objects.encode_ends(at, applied, self._encoded_ends), []
        self._store_requests.send_request(
            PutObject(name.text, (data,), None), partial(self._ends_put, name.stamp, at), now, out
        )

    def _ends_put(self, stamp: WriterStamp, at: WallMs, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectDone):
            self._ends = stamp
            if not self._failed:
                self.backed_up_at = at
        self._broker.timers.set(self, now.mono + self._interval_ms * MS)
