"""This module searches the files of a backup, and replaces those that have matches.

Each topic alternates between two folders: the one that the manifest names, and a *spare*. An erasure fills the spare
with new files and with links to the unchanged ones, replaces the manifest, and then removes the old folder, which is
now the spare.

Invariant: the backup is complete at every moment, and no file is changed in place, because other backups may have hard
links to it. Whatever an interrupted erasure has left is in a spare folder, which the next erasure removes.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from shutil import rmtree

from odradek.io.base.errors import Failed
from odradek.io.base.file_calls import file_calls, lock
from odradek.io.base.paths import exists
from odradek.io.base.private_files import FILE_MODE
from odradek.io.base.reporting import Tally
from odradek.io.base.syncing import sync_folders
from odradek.io.client import TopicPartition
from odradek.io.tools.backup.archive import (
    Manifest,
    SavedLog,
    SavedPart,
    SavedTopic,
    files_of,
    has_checksum,
    log_path,
    write_manifest,
)
from odradek.io.tools.backup.increments import link_or_copy, may_link
from odradek.io.tools.backup.thinning import batches_in_file, rewrite_without
from odradek.io.tools.erase.matchers import Matcher
from odradek.io.tools.erase.search import Batches, Found, Search

SPARE_SUFFIX = "-erased"
"""The folders of a new backup end in a number, so no other topic has a folder with this suffix."""
LOCK = "erase.lock"
RUN_BYTES = 8 << 20
"""The matcher gets about this many bytes of batches at a time."""


@contextmanager
def exclusive(home: Path) -> Iterator[None]:
    """Keep other erasures out of a backup. Read its manifest inside the block. Raises `Failed` and OSError."""
    path = home / LOCK
    busy = Failed(f"another erasure is changing {home}: wait until it has ended")
    with open(file_calls.open(str(path), os.O_RDWR | os.O_CREAT, FILE_MODE), "rb") as file:
        try:
            lock(file.fileno())
        except BlockingIOError:
            raise busy from None
        # The last holder may have removed this file after it was opened here, so that its lock has no effect.
        if not exists(path) or not os.path.samestat(os.fstat(file.fileno()), path.stat()):
            raise busy
        try:
            yield
        finally:
            file_calls.unlink(str(path))


class BackupErasure:
    """The erasure of the records that `matcher` chooses in these partitions of the backup in `home`, and of those
    before the start of each log. Call `search` for a preview, and then `execute` to erase.

    All methods raise `Failed`, `ClientError` and OSError.
    """

    def __init__(
        self, home: Path, manifest: Manifest, partitions: Sequence[TopicPartition], matcher: Matcher | None
    ) -> None:
        self.found: dict[TopicPartition, Found] = {}
        self.problems: list[str] = []
        """A sentence for each reason why a copy may be left."""
        self.confirmed: set[TopicPartition] = set()
        """The partitions whose matches are all gone."""
        self.linked_elsewhere: list[Path] = []
        """The files that were removed here, but still exist elsewhere through hard links."""
        self._home = home
        self._manifest = manifest
        self._matcher = matcher
        self._logs = {at: manifest.topics[at.topic].logs[at.partition] for at in partitions}
        self._intact: set[Path] = set()
        for name in {partition.topic for partition in partitions}:
            if manifest.topics[name].is_compacted and matcher is not None and not matcher.allows_compaction:
                raise Failed(f"topic {name} is compacted, so an older value could take the place: erase by --key")

    def _files(self, partition: TopicPartition) -> list[tuple[Path, SavedPart]]:
        topic = self._manifest.topics[partition.topic]
        return files_of(log_path(self._home, topic.folder, partition.partition), topic.logs[partition.partition])

    def search(self, progress: Tally) -> None:
        """Fill `found`."""
        for file, part in (pair for partition in self._logs for pair in self._files(partition)):
            if exists(file) and has_checksum(file, part):
                self._intact.add(file)
            else:
                self.problems.append(f"{file} is missing or damaged, so it was not searched")
        self.found = {at: Found(range(log.start, log.end)) for at, log in self._logs.items()}
        if self._matcher is not None:
            spans = {at: self._matcher.span(range(log.start, log.end)) for at, log in self._logs.items()}
            search = Search(self._matcher, {at: Found(span) for at, span in spans.items()})
            search.run(lambda _: self._batches(), progress)
            self.found = search.found
            self.problems += search.problems

    def _batches(self) -> Batches:
        for partition in self._logs:
            run: list[bytes] = []
            size = 0
            for file, _ in self._files(partition):
                for batch in batches_in_file(file) if file in self._intact else ():
                    run.append(batch)
                    size += len(batch)
                    if size >= RUN_BYTES:
                        yield partition, run
                        run, size = [], 0
            yield partition, run

    def execute(self) -> None:
        """Erase what `search` has found."""
        changed = {}
        names = sorted({partition.topic for partition in self._logs})
        for name in names:
            self._remove_spare(self._manifest.topics[name])
            removals = {
                file: removed
                for at in self._logs
                if at.topic == name
                for file, part in self._files(at)
                if file in self._intact and (removed := self._removed(at, file, part))
            }
            if removals:
                changed[name] = self._fill_spare(name, removals)
        if changed:
            self._manifest = self._manifest._replace(topics=self._manifest.topics | changed)
            write_manifest(self._home, self._manifest)
        for topic in changed.values():
            self._remove_spare(topic)
        self.confirmed = set(self._logs)

    def _removed(self, partition: TopicPartition, file: Path, part: SavedPart) -> list[range]:
        """Return the offsets to remove from a file, in order: any before the start of the log, and the matches."""
        log = self._logs[partition]
        purged = [] if may_link(partition, file, log) else [range(log.start)]
        matches = [range(span.first, span.end) for span in self.found[partition].ranges]
        return [*purged, *(span for span in matches if span.start < part.end and part.start < span.stop)]

    def _fill_spare(self, name: str, removals: dict[Path, list[range]]) -> SavedTopic:
        """Write a topic into its spare folder, and return its new entry for the manifest."""
        topic = self._manifest.topics[name]
        spare = self._home / _spare_folder(topic)
        spare.mkdir()
        logs = []
        for number, log in enumerate(topic.logs):
            partition = TopicPartition(name, number)
            new_log = log
            for file, part in self._files(partition):
                if file in removals:
                    new_log = _rewritten(partition, new_log, part, file, spare / file.name, removals[file])
                elif exists(file):
                    link_or_copy(file, spare / file.name)
            logs.append(new_log)
        return topic._replace(folder=spare.name, logs=logs)

    def _remove_spare(self, topic: SavedTopic) -> None:
        spare = self._home / _spare_folder(topic)
        if not exists(spare):
            return
        for file in sorted(spare.iterdir()):
            present = self._home / topic.folder / file.name
            if file.stat().st_nlink > 1 and not (exists(present) and file.samefile(present)):
                self.linked_elsewhere.append(file)
        rmtree(spare)
        sync_folders(self._home)


def _spare_folder(topic: SavedTopic) -> str:
    folder = topic.folder
    return folder.removesuffix(SPARE_SUFFIX) if folder.endswith(SPARE_SUFFIX) else folder + SPARE_SUFFIX


def _rewritten(
    partition: TopicPartition, log: SavedLog, part: SavedPart, old: Path, new: Path, removed: list[range]
) -> SavedLog:
    """Write one file of a log without the `removed` offsets, and return the log with that file."""
    thinned, largest = rewrite_without(partition, old, new, part, removed)
    if largest is not None and largest.size > log.largest:
        log = log._replace(largest=largest.size, codec=largest.compression)
    if part in log.parts:
        return log._replace(parts=tuple(thinned if other == part else other for other in log.parts))
    # The file is not one of `parts`, so `log` itself has its size and checksum. An empty one is left out.
    if not thinned.bytes:
        new.unlink()
    return log._replace(bytes=thinned.bytes, sha256=thinned.sha256 if thinned.bytes else "")
