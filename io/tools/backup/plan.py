"""This module keeps track of the topics of a running backup: their settings, and the copy of each partition.

Topics and partitions that are created during the backup join it, because a transaction or a committed offset at the cut
may stand for records in them.
"""

import shutil
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from odradek.core.config.setting import CopyRule
from odradek.core.config.topic import names_copied
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.types import NO_TOPIC_ID
from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.configs import TOPIC, ConfigEntry, read_configs
from odradek.io.client.admin.erasure import erasure_marks
from odradek.io.client.admin.offsets import EARLIEST, LATEST, list_offsets
from odradek.io.client.admin.topics import replication_factors
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import ClientError, is_denied
from odradek.io.client.tasks import both
from odradek.io.tools.backup.archive import SavedLog, SavedTopic, folder_for, log_path
from odradek.io.tools.backup.copying import LogCopy


class Plan:
    """The topics that a backup writes into `home`. Its methods must be called inside the block of `coverage`."""

    def __init__(self, client: Client, coverage: Coverage, chosen: NameFilter, home: Path) -> None:
        self.topics: dict[str, SavedTopic] = {}
        """Each topic with the offsets that its partitions had when they joined the plan."""
        self.copies: dict[TopicPartition, LogCopy] = {}
        """The copy of each partition that was available then."""
        self.unread_settings: dict[str, ClientError] = {}
        """The error of each topic whose settings this client may not read."""
        self.gaps: dict[str, str] = {}
        """A message for each partition or topic that is not saved, with the name of the topic."""
        self.errors: list[str] = []
        """A message for each partition that is saved with deleted records."""
        self._client = client
        self._coverage = coverage
        self._chosen = chosen
        self._home = home
        self._without_copy: list[TopicPartition] = []

    @property
    def vanished(self) -> Collection[str]:
        return self._coverage.vanished

    @property
    def readable(self) -> list[TopicPartition]:
        """The partitions whose copies have not failed."""
        return [at for at, copy in self.copies.items() if copy.error is None and at.topic not in self.vanished]

    @property
    def writers(self) -> set[int]:
        """The ids of the producers that have written to the copied logs in transactions."""
        return {producer for copy in self.copies.values() for producer in copy.writers}

    def add(self, topics: Mapping[str, Topic]) -> None:
        """Read the settings of these topics, and the offsets of their partitions that are not planned yet."""
        client = self._client
        factors, configs = both(
            lambda: replication_factors(client, topics), lambda: read_configs(client, TOPIC, topics)
        )
        for error in configs.errors.values():
            if not is_denied(error):
                raise error
        self.unread_settings |= configs.errors
        numbers = {name: range(self._partition_count(name), len(topic.partitions)) for name, topic in topics.items()}
        spans = self._spans([TopicPartition(name, number) for name in topics for number in numbers[name]])
        for name, entries in configs.items():
            if name not in self.topics:
                settings = {} if isinstance(entries, ClientError) else saved_settings(entries)
                topic_id = "" if topics[name].id == NO_TOPIC_ID else topics[name].id.hex()
                folder = folder_for(len(self.topics), name)
                self.topics[name] = SavedTopic(folder, factors[name][0], settings, [], topic_id)
            self.topics[name].logs.extend(spans.get(TopicPartition(name, n), SavedLog(0, 0)) for n in numbers[name])
        self._without_copy += [at for at in spans if at.topic in configs]

    def _partition_count(self, name: str) -> int:
        return len(self.topics[name].logs) if name in self.topics else 0

    def _spans(self, partitions: list[TopicPartition]) -> dict[TopicPartition, SavedLog]:
        """Return the start offset and the last stable offset of each available partition."""
        starts, marks = both(
            lambda: list_offsets(self._client, dict.fromkeys(partitions, EARLIEST)), lambda: erasure_marks(self._client)
        )
        ends = list_offsets(self._client, dict.fromkeys(starts.succeeded, LATEST), committed=True)
        for at, error in (starts.errors | ends.errors).items():
            self.gaps[f"partition {at} was not saved: {error}"] = at.topic
        first = starts.succeeded
        return {at: SavedLog(first[at], end, erasures=marks.get(at, "")) for at, end in ends.succeeded.items()}

    def create_folders(self) -> None:
        for topic in self.topics.values():
            (self._home / topic.folder).mkdir(exist_ok=True)

    def begin_copies(self) -> None:
        """Give each partition that has joined the plan its copy."""
        for at in self._without_copy:
            topic = self.topics[at.topic]
            self.copies[at] = LogCopy(at, log_path(self._home, topic.folder, at.partition), topic.logs[at.partition])
        self._without_copy.clear()

    def add_new_partitions(self) -> None:
        """List the topics again, and begin to copy the partitions that are new."""
        topics = self._coverage.extend(lambda topic: not topic.internal and self._chosen.has(topic.name))
        if grown := {name: t for name, t in topics.items() if len(t.partitions) > self._partition_count(name)}:
            self.add(grown)
            self.create_folders()
            self.begin_copies()

    def read_ends(self, partitions: Iterable[TopicPartition], *, committed: bool = False) -> dict[TopicPartition, int]:
        """Return the high watermarks, or with `committed` the last stable offsets. The copy of a partition that is
        unavailable fails."""
        ends = list_offsets(self._client, dict.fromkeys(partitions, LATEST), committed=committed)
        for at, error in ends.errors.items():
            self.copies[at].error = error
        return ends.succeeded

    def extend_copies(self) -> None:
        """Move the planned end of each copy to the present last stable offset."""
        for at, end in self.read_ends(self.readable, committed=True).items():
            self.copies[at].end = end

    def finish(self) -> dict[str, SavedTopic]:
        """Sync the files, and return the topics that this client may read, as they are saved."""
        saved = {name: topic._replace(logs=list(topic.logs)) for name, topic in self.topics.items()}
        for partition, copy in self.copies.items():
            name = partition.topic
            if name not in saved:
                continue
            saved[name].logs[partition.partition] = copy.finish()
            if copy.unthinned is not None:
                self.errors.append(f"deleted records of partition {partition} were saved too: {copy.unthinned}")
            if copy.error is not None and is_denied(copy.error):
                shutil.rmtree(self._home / saved.pop(name).folder)
                self.gaps[f"topic {name} was not saved: {copy.error}"] = name
            elif copy.error is not None:
                offsets = f"offsets from {copy.position} on"
                self.gaps[f"the {offsets} of partition {partition} were not saved: {copy.error}"] = name
        return saved


def saved_settings(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    """Return those settings of a topic or a group that a backup saves."""
    always = names_copied(CopyRule.ALWAYS)
    never = names_copied(CopyRule.NEVER)
    kept = [entry for entry in entries if entry.own or (entry.name in always and not entry.default)]
    return {entry.name: entry.value for entry in kept if entry.value is not None and entry.name not in never}
