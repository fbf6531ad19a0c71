"""This module hands the logs that the metadata no longer assigns to this node over to the trash.

| the log's partition | what happens |
|---|---|
| belongs to a deleted topic that can be restored | the log stays open, until the metadata erases the topic |
| has moved, and no other copy is known (`log/partition/gate.py`) | the log stays open, until one is known |
| was led here until a cancelled reassignment left none in sync | its files are set aside, and reported as a loss |
| has moved, or belongs to any other deleted topic | its files go to the trash folder, unless the topic is erased |
| is missing, and nothing shows that it was deleted | the log stays open, until an operator decides |

The trash also learns here the names of the topics that leave the metadata, and whether they were deleted.

Invariant: a topic counts as deleted only if this node has known it in the present era of the cluster. After the
recovery of a quorum, a missing topic may just have been forgotten.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import REPLICA_REMOVED
from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import EraseTopicRecord, MetadataRecord, RemoveTopicRecord
from odradek.core.kernel.broker import Broker
from odradek.core.log.files.losses import LOSSES_FILE, Loss
from odradek.core.log.files.trash_names import TRASH_FOLDERS, Reason
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.log.store import log_name, partition_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.replica.follower import Follower
from odradek.core.replica.topic import Topic
from odradek.core.trash.deletions import AT_ONCE, NOT_DELETED, Deletion
from odradek.core.types import Now, TopicId, TopicPartition

if TYPE_CHECKING:
    from odradek.core.trash.entries import Entry

FORGOTTEN: Final = "the metadata lacks the partition of a log, which stays in the trash: see `odradek trash list`"


class Discards:
    """The part of the `BrokerPublisher` that disposes of logs. `image` is the committed metadata."""

    __slots__ = ("_broker", "_era", "_image", "_known_deleted", "_known_topics", "_topics_on_disk")

    def __init__(self, broker: Broker, image: Image) -> None:
        self._broker = broker
        self._image = image
        self._known_topics: dict[TopicId, str] = {}
        """The topics that this node knew before its start, or before the image was replaced, with their names."""
        self._known_deleted: set[TopicId] = set()
        """The known topics that were in the trash of the metadata."""
        self._era = 0
        """The number of the era in which this node knew them."""
        self._topics_on_disk: set[str] = set()
        """The ids, in hexadecimal, of the topics that had logs at the start or at the last `review`."""
        broker.store.committer.before_reset = self._before_reset
        broker.store.committer.before_expiry = self._before_expiry

    def load(self, now: Now, out: Out) -> None:
        """Open the trash if earlier runs or the recovery have left something for it."""
        directory = self._broker.store.directory
        assert directory is not None
        files = directory.files
        self._topics_on_disk = _topics_of(self._broker.store.logs)
        for name in self._broker.store.strays:  # No partition can have such a name, so a person has made the folder.
            out.note("foreign file left alone", file=name)
        if any(file.startswith((*TRASH_FOLDERS, LOSSES_FILE)) or file.endswith(".tail") for file in files.files):
            self._broker.open_trash().load(directory, now, out)
        for feature in self._broker.features.hooks:
            feature.directory_opened(self._broker, now)
        if directory.keeps_journals:
            self._broker.open_trash().keep_journals({file: files[file] for file in directory.journals}, now, out)

    def keep_records(self, follower: Follower, now: Now, out: Out) -> None:
        """Save the records that a follower is about to truncate (see `Follower.keep_records`)."""
        self._broker.open_trash().cuts.keep(follower, now, out)

    def _before_reset(self, log: Log, now: Now, out: Out) -> None:
        self._keep_files(log, Reason.DAMAGED if log.quarantined else Reason.RESET, now, out)

    def _before_expiry(self, log: Log, segments: list[Segment], now: Now, out: Out) -> None:
        """Keep what retention may be removing by mistake. On a full disk, a shorter retention is the remedy."""
        broker = self._broker
        has_trash = broker.config.log_trash_ms > 0 and level.reached(self._image, level.RETENTION_IN_TRASH)
        if has_trash and not broker.store.committer.fullness.full:
            broker.open_trash().keep_expired(log, segments, now, out)

    def _keep_files(self, log: Log, reason: Reason, now: Now, out: Out) -> Entry | None:
        return self._broker.open_trash().keep_files(log, reason, now, out) if log.size else None

    def _remove(self, log: Log, reason: Reason, now: Now, out: Out) -> Entry | None:
        """Delete a log, and return the entry of the trash that keeps its files."""
        if self._broker.trash is not None:
            self._broker.trash.take_out(log.name)
        entry = self._keep_files(log, reason, now, out)
        self._broker.store.delete(log.name, now, out)
        return entry

    def take_back(self, name: str, now: Now) -> None:
        """Take the log with this name out of the trash, if it is there, because the metadata has its partition."""
        trash = self._broker.trash
        if trash is not None and trash.take_out(name) and (partition := partition_of(name)):
            trash.absent.forget(partition.topic_id, now)

    def replica_moved(self, partition: TopicPartition, now: Now, out: Out, *, is_lost: bool = False) -> None:
        """Remove the log, if any, of a partition that has no replica on this node, unless the gate holds it. `is_lost`
        means that the remaining replicas may lack committed records."""
        broker = self._broker
        log = broker.store.logs.get(log_name(partition))
        if log is None:
            return
        discard = partial(self._discard_moved, partition, log, is_lost)
        if any(hooks.holds_log(broker, partition, log, discard, now, out) for hooks in broker.features.replica_hooks):
            broker.open_trash().hold(log, now)
        else:
            discard(now, out)

    def _discard_moved(self, partition: TopicPartition, log: Log, is_lost: bool, now: Now, out: Out) -> None:
        topic = self._image.topics_by_id[partition.topic_id].name
        out.note(REPLICA_REMOVED, topic=topic, partition=partition.partition, **_content_of(log))
        first, end = log.start, log.end
        entry = self._remove(log, Reason.LOST if is_lost else Reason.MOVED, now, out)
        if is_lost and entry is not None:
            # This node cannot know where the other replicas end, so the loss covers its whole log.
            losses = self._broker.open_trash().losses
            kept = (min(entry.files), end, entry.size)
            losses.add(Loss(losses.next_number(), topic, partition.partition, first, end, now.wall, *kept), out)

    def topic_deleted(self, topic: Topic, logs: list[Log], now: Now, out: Out) -> None:
        """Dispose of the logs of a topic that was deleted."""
        kept_from = AT_ONCE if topic.id in self._image.trash else now.wall
        self._report_absence(topic.id, topic.name, Deletion(self._image.era.number, kept_from), now, bool(logs))
        for log in logs:
            self._discard_deleted(topic.id, log, now, out)
        self._erase_if_due(topic.id, now, out)

    def _discard_deleted(self, topic_id: TopicId, log: Log, now: Now, out: Out) -> None:
        trash, deleted = self._broker.open_trash(), self._image.trash.get(topic_id)
        if deleted is not None:
            trash.keep_open(log, Reason.DELETED, deleted.deleted_at, now)
        elif trash.erasure.is_due(topic_id, now):
            trash.take_out(log.name)
            self._broker.store.delete(log.name, now, out)
        else:
            self._remove(log, Reason.DELETED, now, out)

    def topic_erased(self, topic_id: TopicId, now: Now, out: Out) -> None:
        """Erase all that this node has of a deleted topic, which has left the trash of the metadata."""
        self._report_absence(topic_id, "", Deletion(self._image.era.number, AT_ONCE), now, has_logs=False)
        self._erase_if_due(topic_id, now, out)

    def _erase_if_due(self, topic_id: TopicId, now: Now, out: Out) -> None:
        if self._broker.trash is not None:
            self._broker.trash.erasure.erase_if_due(topic_id, now, out)

    def _report_absence(self, topic_id: TopicId, name: str, deletion: Deletion, now: Now, has_logs: bool) -> None:
        """Have the trash remember a deleted or forgotten topic, if this node has anything of it."""
        trash = self._broker.trash
        if has_logs or (trash is not None and trash.may_hold(topic_id)):
            self._broker.open_trash().topic_absent(topic_id, name, deletion, now)

    # Metadata that was not applied record by record ----------------------------------------------------------------

    def catch_up(self, records: Iterable[MetadataRecord], now: Now) -> None:
        """Remember the deletions among the records that a starting broker applies before it gives its logs their roles.
        Without them, `review` could not distinguish an erased topic from one that was only deleted."""
        for record in records:
            if isinstance(record, RemoveTopicRecord | EraseTopicRecord):
                topic_id = bytes(record.topic_id)
                keeps_files = isinstance(record, RemoveTopicRecord) and record.trashed_at < 0
                deletion = Deletion(self._image.era.number, now.wall if keeps_files else AT_ONCE)
                name = self._known_topics.get(topic_id, "")
                self._report_absence(topic_id, name, deletion, now, topic_id.hex() in self._topics_on_disk)

    def remember_known_topics(self, topics: dict[TopicId, str], stored: Image | None = None) -> None:
        """Remember, for the next `review`, that this node has known these topics. At a start, `stored` is the metadata
        on its disk."""
        self._known_topics |= topics
        if stored is not None:
            self._era = stored.era.number
            self._known_deleted = set(stored.trash)

    def remember_absent_topics(self, now: Now) -> None:
        """Have the trash remember the topics that the image does not serve. After a snapshot has replaced the image,
        this node may have their names nowhere else."""
        image = self._image
        in_trash = {topic_id: topic.name for topic_id, topic in image.trash.items()}
        for topic_id, name in (self._known_topics | in_trash).items():
            if topic_id in image.topics_by_id:
                continue
            deletion = NOT_DELETED
            if topic_id in in_trash or image.era.number == self._era:
                was_restorable = topic_id in in_trash or topic_id in self._known_deleted
                deletion = Deletion(image.era.number, AT_ONCE if was_restorable else now.wall)
            self._report_absence(topic_id, name, deletion, now, topic_id.hex() in self._topics_on_disk)

    def review(self, now: Now, out: Out) -> None:
        """Dispose of every log whose partition the image lacks: after a start, or when a snapshot has replaced it."""
        image = self._image
        unowned = [name for name in self._broker.store.logs if name not in self._broker.replicas.by_log]
        self._topics_on_disk = _topics_of(unowned)
        self.remember_absent_topics(now)
        self._known_topics = {}
        self._known_deleted = set()
        self._era = image.era.number
        for name in unowned:
            partition, log = partition_of(name), self._broker.store.logs[name]
            if name == METADATA_LOG or partition is None or image.partition(partition) is not None:
                continue
            trash, topic_id = self._broker.open_trash(), partition.topic_id
            if topic_id in image.trash:
                self._discard_deleted(topic_id, log, now, out)
            elif trash.erasure.is_deleted(topic_id):
                out.note("log of a deleted topic removed", topic=trash.name_of(topic_id), **_content_of(log))
                self._discard_deleted(topic_id, log, now, out)
            else:
                out.note(FORGOTTEN, level="warning", topic=trash.name_of(topic_id), **_content_of(log))
                trash.keep_open(log, Reason.FORGOTTEN, now.wall, now)
        if self._broker.trash is not None:
            self._broker.trash.check_within(0, now)


def _topics_of(log_names: Iterable[str]) -> set[str]:
    """Return the ids, in hexadecimal, of the topics of these logs."""
    return {name.partition("-")[0] for name in log_names}


def _content_of(log: Log) -> dict[str, object]:
    """Return the fields for a note that describe the records of a log."""
    return {"log": log.name, "start": log.start, "end": log.end, "bytes": log.size}
