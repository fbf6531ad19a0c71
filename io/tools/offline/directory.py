"""This module lists what a data directory holds, without a recovery: its logs, their files, and the names of their
topics. It uses the file names, and the metadata as far as it can be read, but not the journal.

Invariant: nothing is written. A file that a running node removes meanwhile is no error.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.controller.state.records import MetadataRecord, TopicRecord
from odradek.core.errors import Refused
from odradek.core.log.files.inventory import FILE_NAME, revision_of
from odradek.core.log.store import partition_of
from odradek.core.metadata import snapshots, tail
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.wire.primitives import WireError
from odradek.io.base.paths import is_dir, is_file
from odradek.io.broker.storage.datadir import MARKER
from odradek.io.tools.offline.batches import StoredBatch, batches


class SegmentFile(NamedTuple):
    """The file of a segment with the base offset `base`."""

    base: int
    revision: int
    """0 for a file as it was appended; compaction writes higher revisions."""
    path: Path


def segment_file(path: Path) -> SegmentFile | None:
    """Parse the base offset and the revision from the name of a segment file. Returns None for any other name."""
    name = f"log/{path.name}"
    match = FILE_NAME.fullmatch(name)
    return SegmentFile(int(match[2]), revision_of(name), path) if match and match[3] == "log" else None


def segments(log: Path) -> list[SegmentFile]:
    """Return the segment files of a log in the order of their base offsets, with only the newest revision of each."""
    try:
        files = sorted(filter(None, map(segment_file, log.iterdir())))
    except FileNotFoundError:
        return []
    return list({file.base: file for file in files}.values())


def is_data_directory(path: Path) -> bool:
    return is_file(path / MARKER)


class StoredLogs:
    """`StoredLogs` lists the partition logs in the data directory `root`, and finds the names of their topics in the
    metadata that is stored there."""

    def __init__(self, root: Path) -> None:
        self.root = root

    @property
    def names(self) -> list[str]:
        """The names of the logs, sorted by topic and partition."""
        log_names = [path.name for path in self.root.iterdir() if partition_of(path.name) and is_dir(path)]
        return sorted(log_names, key=lambda name: (self.topic(name) or "", len(name), name))

    @property
    def snapshots(self) -> list[Path]:
        """The snapshots of the metadata, the newest last."""
        return sorted(path for path in self.root.glob("*.checkpoint") if snapshots.snapshot_id_of(path.name))

    def topic(self, name: str) -> str | None:
        """The topic of a log; None if the metadata here does not name it."""
        if name == METADATA_LOG:
            return METADATA_TOPIC
        partition = partition_of(name)
        return None if partition is None else self._topics.get(partition.topic_id)

    def place(self, name: str) -> dict[str, object]:
        """Topic and partition of a log, as fields of a row."""
        partition = partition_of(name)
        return {"topic": self.topic(name), "partition": None if partition is None else partition.partition}

    @cached_property
    def _topics(self) -> dict[bytes, str]:
        return {bytes(record.topic_id): record.name for record in self._metadata() if isinstance(record, TopicRecord)}

    def _metadata(self) -> Iterator[MetadataRecord]:
        """Yield all readable metadata records, from the metadata log and from its snapshots. The log is read first: if
        a running node meanwhile deletes a part of it, that part is in a snapshot by then."""
        for file in segments(self.root / METADATA_LOG):
            with suppress(OSError, Refused, WireError):
                for batch in batches(file.path):
                    if isinstance(batch, StoredBatch) and not batch.damage:
                        yield from tail.read(memoryview(batch.data))[0].records
        for path in self.snapshots:
            with suppress(OSError, Refused):
                yield from snapshots.decode(path.read_bytes())[1].records
