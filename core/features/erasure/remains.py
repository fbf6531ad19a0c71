"""This module finds the files outside a log's segments in which a broker may still have records of that log.

| where | how the records go away |
|---|---|
| the trash | The entry expires or is emptied. It is never edited, because it may hold other histories. |
| replaced and deleted segments | They are removed without waiting for `file.delete.delay.ms`. |
| the outputs of a running pass of the cleaner | The pass ends. |
| the commit journal and its predecessors | A new journal begins, and the old ones are removed. |

Invariant: a file counts until its removal is durable.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from odradek.core.features.erasure.obstacle import Obstacle, working
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.log.files.trash_names import SET_ASIDE_FOLDER
from odradek.core.log.store import log_name
from odradek.core.types import Now, TopicPartition
from odradek.core.wire.erasure import ObstacleKind

ENTRIES_MAX: Final = 10
"""The most entries of the trash that are named for one partition."""

IN_TRASH: Final = Obstacle(ObstacleKind.TRASH, "has entries in its trash that may hold the records")
REMOVING: Final = working("is removing the files that had the records")


def trash_entries(broker: ErasureServices, partition: TopicPartition) -> list[str]:
    """Return the paths of the first few entries of the trash that may have records of a partition."""
    return list(islice(_trash_entries(broker, partition), ENTRIES_MAX))


def _trash_entries(broker: ErasureServices, partition: TopicPartition) -> Iterator[str]:
    trash = broker.trash
    if trash is None:
        return
    for path in trash.paths_by_topic.get(partition.topic_id, ()):
        if trash.entries[path].origin.log in ("", log_name(partition)):
            yield path
    yield from trash.old_journals.entries_that_may_hold(partition.topic_id)
    # Early releases named these files after the topic's name at that time, not its id, so any topic may match.
    suffix = f"-{partition.partition}.log"
    yield from (path for path in trash.entries if path.startswith(SET_ASIDE_FOLDER) and path.endswith(suffix))


class OlderFiles:
    """Waits until the files that may have had a partition's records when this object was created are gone. Create it
    once the log has no record of the erasure, and the trash has no entry of the partition."""

    def __init__(self, broker: ErasureServices, partition: TopicPartition, now: Now) -> None:
        self._broker = broker
        self._partition = partition
        self._name = log_name(partition)
        self._created = now.mono
        committer = broker.store.committer
        self._first_clean_journal = committer.recorder.journal_id
        """The id of the first journal that cannot have the records."""
        if committer.erasure.replace_if_it_has(self._name, now):
            self._first_clean_journal += 1

    def obstacle(self, now: Now) -> Obstacle | None:
        """Hasten the removal of the files, and return None when all are gone."""
        broker, name = self._broker, self._name
        committer, trash = broker.store.committer, broker.trash
        if committer.recorder.deferred.has(name):
            committer.recorder.deferred.hasten(name, now.mono)
            return REMOVING
        running = None if broker.cleaner is None else broker.cleaner.running
        if running is not None and running.log.name == name and running.began <= self._created:
            return REMOVING
        if committer.removing or (trash is not None and (trash.removals or trash.cuts.is_copying)):
            return REMOVING
        oldest_journal = min([committer.recorder.journal_id, *committer.erasure.old_journals.values()])
        if oldest_journal < self._first_clean_journal:
            return working("is replacing its commit journal")
        return None
