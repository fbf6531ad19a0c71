"""This module erases a deleted topic from the whole trash of a node.

Everything is found by the topic's id, so a later topic with the same name is never touched. A node has records of a
topic in these places:

| place | who erases it |
|---|---|
| the topic's logs, and all entries of the trash that were made from them | `TopicErasure` |
| the topic's files in an entry that a repair has made | `TopicErasure` |
| commit journals in the trash | `OldJournals` |
| the commit journal in use | `Committer`, which replaces the journal whenever a log is removed |
| the cache of tiered storage | tiered storage, when the topic is deleted |

Invariant: a topic is erased only if the metadata lacks it, and either this node has seen its deletion in the present
era, or a client has requested the erasure. `Trash.absent` lists the topics of which this node may have records although
they are not live in the metadata. A topic stays there until its erasure is durable.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.trash.deletions import AT_ONCE, Deletion
from odradek.core.trash.entries import topic_of_file
from odradek.core.trash.ports import TrashServices
from odradek.core.types import Now, TopicId

if TYPE_CHECKING:
    from odradek.core.trash.trash import Trash

TOPICS_PER_CHECK_MAX: Final = 100
"""The most topics that one check erases."""

TOPIC_ERASED: Final = "its topic is erased"


class TopicErasure:
    """This class decides when the time of a deleted topic is over on this node, and erases it then."""

    def __init__(self, broker: TrashServices, trash: Trash) -> None:
        self._broker = broker
        self._trash = trash

    def is_deleted(self, topic_id: TopicId) -> bool:
        """Return whether a topic was deleted in the present era, and the metadata lists it neither as live nor as
        restorable (`image.trash`)."""
        image = self._broker.metadata.image
        is_in_metadata = topic_id in image.topics_by_id or topic_id in image.trash
        return not is_in_metadata and self._trash.absent.get(topic_id).deletion.era == image.era.number

    def is_due(self, topic_id: TopicId, now: Now) -> bool:
        """Return whether the node must erase what it has of a topic."""
        deleted_at, kept_ms = self._trash.absent.get(topic_id).deletion.at, self._broker.config.log_trash_ms
        is_over = deleted_at == AT_ONCE or kept_ms == 0 or (now.may_expire and deleted_at + kept_ms <= now.wall)
        return is_over and self.is_deleted(topic_id)

    @property
    def is_pending(self) -> bool:
        """Whether the node has records of a deleted topic, which it must erase some time."""
        era = self._broker.metadata.image.era.number
        return any(topic.deletion.era == era for topic in self._trash.absent.by_id.values())

    def request(self, topic_id: TopicId, now: Now, out: Out) -> None:
        """Erase a topic at once, because a client has requested it. A topic that the metadata has is left alone."""
        image = self._broker.metadata.image
        if topic_id not in image.topics_by_id and topic_id not in image.trash and self._trash.may_hold(topic_id):
            self._trash.topic_absent(topic_id, "", Deletion(image.era.number, AT_ONCE), now)
            self.erase_if_due(topic_id, now, out)

    def erase_if_due(self, topic_id: TopicId, now: Now, out: Out) -> None:
        """Erase the entries of a topic whose time is over. An entry that has other files too keeps those."""
        trash = self._trash
        if self._broker.store.committer.refusal or not self.is_due(topic_id, now):
            return
        for path in list(trash.paths_by_topic.get(topic_id, ())):
            entry = trash.entries[path]
            if entry.origin.log:
                trash.erase(entry, TOPIC_ERASED, now, out)
            else:
                files = [file for file in entry.files if topic_of_file(file) == topic_id]
                trash.erase_files(entry, files, TOPIC_ERASED, out)

    def check(self, now: Now, out: Out) -> bool:
        """Erase the topics that are due, and forget those of which nothing is left. Returns whether an erasure is still
        under way."""
        trash = self._trash
        if not self._broker.ready:
            return False  # The node is still applying old metadata, in which a restored topic may be deleted.
        if not trash.absent.by_id:
            return False
        restorable = self._broker.metadata.image.trash
        due = [topic_id for topic_id in trash.absent.by_id if topic_id not in restorable and self.is_due(topic_id, now)]
        with_entries = [topic_id for topic_id in due if topic_id in trash.paths_by_topic]
        for topic_id in with_entries[:TOPICS_PER_CHECK_MAX]:
            self.erase_if_due(topic_id, now, out)
        trash.old_journals.erase(frozenset(due), now, out)
        self._forget_topics(now)
        return any(topic_id in trash.absent.by_id for topic_id in due)

    def _forget_topics(self, now: Now) -> None:
        """Remove from the table of absent topics those that exist again, and those without records on this node."""
        trash, image, committer = self._trash, self._broker.metadata.image, self._broker.store.committer
        unremoved = {topic_of_file(path) for path in (*trash.removals, *committer.recorder.deferred.names)}
        # After a crash, a journal that was about to be removed may come to the trash with the records of any topic.
        is_replacing_journal = committer.erasure.has_removed_log or committer.checkpoint is not None
        for topic_id in list(trash.absent.by_id):
            may_have_records = trash.may_hold(topic_id) or topic_id in unremoved or is_replacing_journal
            if topic_id in image.topics_by_id or not may_have_records:
                trash.absent.forget(topic_id, now)
