"""This checker searches the simulated disks for the records of erased topics.

A workload gives each record a unique *mark*. The checker notes to which topics the nodes have appended each mark, and
then looks for the bytes in every file, whatever its name: in the page cache and on the platter.

Invariant (ErasedIsGone): once the cluster has settled, no disk has a record of an erased topic after `ERASURE_MS`. The
manual makes one exception: a node that knows of the deletion only from a snapshot of the metadata keeps the records in
its trash, until they expire or an operator erases them. The same holds for a node that has forgotten the deletion, but
only if a fault ended its process before it had time to store it.
"""

import re
from collections.abc import Collection, Iterable
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.records import TopicRecord
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.files.tokens import Appended
from odradek.core.log.files.trash_names import TOPICS_FILE
from odradek.core.metadata.metadata_log import MetadataLog, known_topics
from odradek.core.metadata.snapshots import SnapshotStored
from odradek.core.types import MS, FileName, Instant, TopicId
from odradek.sim.world.disk import Disk
from odradek.sim.world.disturbances import DISK, Part
from odradek.sim.world.host import Host

RULE: Final = "ErasedIsGone"

ERASURE_MS: Final = 40_000
"""This is less than the minute that the manual promises, because simulated disks are small."""

STORING_MS: Final = 10_000
"""The time in which an undisturbed node must have stored that a topic was deleted."""

_MARK: Final = re.compile(rb"<erase \d+>")


def mark(number: int) -> bytes:
    """Return the mark with this number."""
    return b"<erase %d>" % number


def files_with(disk: Disk, contents: Collection[bytes]) -> list[FileName]:
    """Return the files in which one of these byte strings can be read, now or after a power cut."""
    return [
        name
        for name, file in disk.files.items()
        if any(content in data for data in (file.cache, file.platter) if data for content in contents)
    ]


class ErasedTopics:
    """The watcher that knows the topics of each mark, and which nodes have missed which deletions."""

    def __init__(self, keeps_deleted_topics: bool) -> None:
        self._keeps_deleted_topics = keeps_deleted_topics
        self._topics_by_mark: dict[bytes, set[TopicId]] = {}
        """A request that names its topic may reach a later topic with that name, so a mark may be in several."""
        self.topics: dict[TopicId, None] = {}
        """The topics that have marks."""
        self.missed: dict[str, set[TopicId]] = {}
        """By host, the topics whose deletion it may have missed for one of the allowed reasons."""
        self._seen_deleted: dict[str, set[TopicId]] = {}
        """By host, the deleted topics that its process has seen. A host is missing until its metadata is read."""
        self._gone_since: dict[str, dict[TopicId, Instant | None]] = {}
        """By host, the topics that its process has known, each with the time at which it left the metadata, or None if
        it is still there."""
        self._must_remember: dict[str, set[TopicId]] = {}
        """By host, the topics whose deletion a process has had the time to store."""

    def marks_of(self, erased: Iterable[TopicId]) -> list[bytes]:
        """Return the marks that no topic other than these has."""
        topics = set(erased)
        return [found for found, owners in self._topics_by_mark.items() if owners <= topics]

    def began(self, host: Host) -> None:
        self._seen_deleted.pop(host.name, None)
        self._gone_since[host.name] = {}

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for effect in effects:
            if type(effect) is ef.Append and type(effect.then) is Appended:
                for found in _MARK.findall(b"".join(effect.chunks)):
                    topic_id = bytes.fromhex(effect.then.name.partition("-")[0])
                    self._topics_by_mark.setdefault(found, set()).add(topic_id)
                    self.topics[topic_id] = None
        if host.node is None or host.node.stage not in (Stage.JOINING, Stage.SERVING, Stage.STOPPING):
            return
        metadata = host.node.broker.metadata
        if host.name not in self._seen_deleted:
            self._started(host, metadata)
        self._note_deletions(host, metadata)
        seen = self._seen_deleted[host.name]
        seen.update(metadata.image.trash)
        is_fetched = type(event) is ev.Done and type(event.then) is SnapshotStored and event.then.fetched
        if is_fetched and self._keeps_deleted_topics:
            self.missed.setdefault(host.name, set()).update(self.topics.keys() - seen - _named_in(metadata))

    def _note_deletions(self, host: Host, metadata: MetadataLog) -> None:
        gone_since = self._gone_since[host.name]
        for topic in self.topics:
            if topic in metadata.image.topics_by_id or topic in metadata.image.trash:
                gone_since[topic] = None
            elif topic in gone_since and gone_since[topic] is None:
                gone_since[topic] = host.world.now

    def _started(self, host: Host, metadata: MetadataLog) -> None:
        """Note as missed the topics whose records are on a starting node's disk, although neither its metadata nor its
        trash knows them."""
        self._seen_deleted[host.name] = set(metadata.image_with_uncommitted(elections=False).trash)
        table = host.disk.read(TOPICS_FILE, 0, 1 << 20) or b""
        known = known_topics(metadata).keys() | metadata.image.trash.keys()
        unknown = [topic for topic in self.topics if topic not in known and topic.hex().encode() not in table]
        on_disk = [topic for topic in unknown if files_with(host.disk, self.marks_of([topic]))]
        self.missed.setdefault(host.name, set()).update(set(on_disk) - self._must_remember.get(host.name, set()))

    def dies(self, host: Host, power: bool) -> None:
        """Note the deletions that the process has known for `STORING_MS` without a fault, and so must have stored."""
        calm_from = host.world.disturbances.left_alone_since([host.name], [Part.PROCESS, *DISK])
        for topic, since in self._gone_since.pop(host.name, {}).items():
            if since is not None and host.world.now - max(since, calm_from) > STORING_MS * MS:
                self._must_remember.setdefault(host.name, set()).add(topic)


def _named_in(metadata: MetadataLog) -> set[TopicId]:
    """Return the topics of the snapshot that a node has just fetched, whether they are in its trash or not."""
    if metadata.snapshots.arrived is None:  # The node has installed it in the same step.
        return metadata.image.topics_by_id.keys() | metadata.image.trash.keys()
    records = metadata.snapshots.arrived[1].records
    return {bytes(record.topic_id) for record in records if isinstance(record, TopicRecord)}
