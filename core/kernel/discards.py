"""This module hands the logs that the metadata no longer assigns to this node over to the trash.

| the log's partition | what happens |
|---|---|
| belongs to a deleted topic that can be restored | the log stays open, until the metadata erases the topic |
| has moved, or belongs to any other deleted topic | its files go to the trash folder |
| is missing, and nothing shows that it was deleted | the log stays open, until an operator decides |

Invariant: a topic counts as deleted only if this node has known it in the present era of the cluster. After the
recovery of a quorum, a missing topic may just have been forgotten.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import REPLICA_REMOVED
from odradek.core.kernel.broker import Broker
from odradek.core.log.log import Log
from odradek.core.log.losses import LOSSES_FILE
from odradek.core.log.store import log_name, partition_of
from odradek.core.log.trash_names import TRASH_FOLDERS, Reason
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.quorum.image import Image
from odradek.core.replica.follower import Follower
from odradek.core.types import Now, TopicId, TopicPartition

FORGOTTEN: Final = "the metadata lacks the partition of a log, which stays in the trash: see `odradek trash list`"


class Discards:
    """The part of the catalog that disposes of logs. `image` is the committed metadata."""

    __slots__ = ("_broker", "_deleted_logs", "_era", "_image", "_known_topics")

    def __init__(self, broker: Broker, image: Image) -> None:
        self._broker = broker
        self._image = image
        self._known_topics: dict[TopicId, str] = {}
        """The topics that this node knew before its start, or before the image was replaced, with their names."""
        self._era = 0
        """The number of the era in which this node knew them."""
        self._deleted_logs: dict[TopicId, dict[str, None]] = {}
        """The names of the logs that were kept open for each topic in the trash."""
        broker.store.committer.before_reset = self._before_reset

    def load(self, now: Now, out: Out) -> None:
        """Open the trash if earlier runs or the recovery have left something for it."""
        directory = self._broker.store.directory
        assert directory is not None
        files = directory.files
        for name in self._broker.store.strays:  # No partition can have such a name, so a person has made the folder.
            out.note("foreign file left alone", file=name)
        if any(file.startswith((*TRASH_FOLDERS, LOSSES_FILE)) or file.endswith(".tail") for file in files.files):
            self._broker.open_trash().load(files, now, out)
        if directory.keeps_journals:
            self._broker.open_trash().keep_journals({file: files[file] for file in directory.journals}, now, out)

    def keep_records(self, follower: Follower, now: Now, out: Out) -> None:
        """Save the records that a follower is about to truncate (see `Follower.keep_records`)."""
        self._broker.open_trash().cuts.keep(follower, now, out)

    def _before_reset(self, log: Log, now: Now, out: Out) -> None:
        self._keep_files(log, Reason.DAMAGED if log.quarantined else Reason.RESET, now, out)

    def _keep_files(self, log: Log, reason: Reason, now: Now, out: Out) -> None:
        if log.size:
            self._broker.open_trash().keep_files(log, reason, now, out)

    def _remove(self, log: Log, reason: Reason, now: Now, out: Out) -> None:
        self.take_back(log.name)
        self._keep_files(log, reason, now, out)
        self._broker.store.delete(log.name, now, out)

    def take_back(self, name: str) -> None:
        """Take the log with this name out of the trash, if it is there, because the metadata has its partition."""
        if self._broker.trash is not None and self._broker.trash.take_out(name) and (partition := partition_of(name)):
            self._deleted_logs.pop(partition.topic_id, None)

    def replica_moved(self, partition: TopicPartition, now: Now, out: Out) -> None:
        """Remove the log, if there is one, of a partition that has no replica on this node."""
        log = self._broker.store.logs.get(log_name(partition))
        if log is not None:
            topic = self._image.topics_by_id[partition.topic_id].name
            out.note(REPLICA_REMOVED, topic=topic, partition=partition.partition, **_content_of(log))
            self._remove(log, Reason.MOVED, now, out)

    def topic_deleted(self, topic_id: TopicId, log: Log, now: Now, out: Out) -> None:
        """Dispose of one log of a deleted topic."""
        deleted = self._image.trash.get(topic_id)
        if deleted is None:
            self._remove(log, Reason.DELETED, now, out)
        else:
            self._deleted_logs.setdefault(topic_id, {})[log.name] = None
            self._broker.open_trash().keep_open(log, Reason.DELETED, deleted.deleted_at, now)

    def topic_erased(self, topic_id: TopicId, now: Now, out: Out) -> None:
        """Erase the logs of a deleted topic that has left the trash."""
        for name in self._deleted_logs.pop(topic_id, ()):
            trash = self._broker.open_trash()
            if name in trash.entries:
                trash.erase(trash.entries[name], "its topic has left the trash", now, out)

    def knew(self, topics: dict[TopicId, str], era: int | None = None) -> None:
        """Remember, for the next `review`, that this node has known these topics. At a start, `era` is the number of
        the era of the metadata on its disk."""
        self._known_topics |= topics
        if era is not None:
            self._era = era

    def review(self, now: Now, out: Out) -> None:
        """Dispose of every log whose partition the image lacks: after a start, or when a snapshot has replaced it."""
        image = self._image
        known = dict.fromkeys(self._deleted_logs, "") | self._known_topics if image.era.number == self._era else {}
        self._deleted_logs = {}
        self._known_topics = {}
        self._era = image.era.number
        unowned = [name for name in self._broker.store.logs if name not in self._broker.replicas.by_log]
        for name in unowned:
            partition, log = partition_of(name), self._broker.store.logs[name]
            if name == METADATA_LOG or partition is None or image.partition(partition) is not None:
                continue
            if partition.topic_id in image.trash:
                self.topic_deleted(partition.topic_id, log, now, out)
            elif partition.topic_id in known and partition.topic_id not in image.topics_by_id:
                out.note("log of a deleted topic removed", topic=known[partition.topic_id], **_content_of(log))
                self._remove(log, Reason.DELETED, now, out)
            else:
                out.note(FORGOTTEN, level="warning", **_content_of(log))
                self._broker.open_trash().keep_open(log, Reason.FORGOTTEN, now.wall, now)


def _content_of(log: Log) -> dict[str, object]:
    """Return the fields for a note that describe the records of a log."""
    return {"log": log.name, "start": log.start, "end": log.end, "bytes": log.size}
