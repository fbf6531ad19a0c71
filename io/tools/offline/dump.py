"""This module lists the content of segments and directories as rows of output, which the caller prints.

Invariant: files are only read, and no lock is taken. A row that reports damage has the field `damage`.
"""

from collections.abc import Generator, Iterator
from pathlib import Path
from shutil import copyfileobj
from tempfile import TemporaryDirectory
from typing import NamedTuple

from odradek.core.errors import Refused
from odradek.core.log.files.trash_names import SET_ASIDE_FOLDER, origin_of
from odradek.core.offline.ports import Row
from odradek.core.records.batch import CODEC_NAMES
from odradek.io.base.paths import is_dir, is_file
from odradek.io.tools.offline import bookkeeping
from odradek.io.tools.offline.batches import Remainder, StoredBatch, batches
from odradek.io.tools.offline.decoding import DECODED_TOPICS, record_rows
from odradek.io.tools.offline.directory import StoredLogs, is_data_directory, segment_file, segments
from odradek.io.tools.offline.outcomes import Outcomes


class NothingToDump(Exception):
    """The path holds nothing that can be dumped. The message says what was expected there."""


class Selection(NamedTuple):
    """What a dump shows. `first` and `last` are offsets, both included. `decoder` is a key of `DECODED_TOPICS`."""

    records: bool = False
    first: int = 0
    last: int = 2**63 - 1
    topic: str | None = None
    partition: int | None = None
    decoder: str | None = None
    committed: bool = False
    """Whether to leave out the records of transactions that are not seen to be committed. A row of the kind
    "undecided" stands for a batch whose marker may be in a file that is not at hand."""


class Dump:
    """A dump of one or more paths. It reads the metadata of a data directory once, however many of its files are
    named."""

    def __init__(self, wanted: Selection) -> None:
        self._wanted = wanted
        self._roots: dict[Path, StoredLogs] = {}
        self._outcomes: tuple[set[Path], Outcomes] | None = None
        """The files of the log that is being dumped, and the markers in them."""

    def rows(self, path: Path) -> Iterator[Row]:
        """The rows of a file, of the directory of a log, or of a data directory. Raises `NothingToDump` or OSError."""
        path.stat()
        if is_file(path) and (read := bookkeeping.reader_of(path)) is not None:
            yield {"kind": "file", "file": str(path)}
            yield from bookkeeping.rows(read, path)
        elif path.is_fifo() and self._wanted.committed:  # The markers must be read before the records.
            with TemporaryDirectory(prefix="odradek-dump-") as scratch:
                copy = Path(scratch, "piped.log")
                with path.open("rb") as source, copy.open("wb") as target:
                    copyfileobj(source, target)
                yield from self._segment(copy)
        elif path.is_fifo() or (is_file(path) and ".log" in path.suffixes):
            yield from self._segment(path)
        elif is_data_directory(path):
            yield from self._data_directory(path)
        elif is_dir(path) and segments(path):
            yield from self._log(path)
        else:
            raise NothingToDump(f"{path} is not a segment (*.log), another file of a node's data, or their directory")

    def _logs(self, root: Path) -> StoredLogs:
        return self._roots.setdefault(root, StoredLogs(root))

    def _data_directory(self, root: Path) -> Iterator[Row]:
        logs, topic, partition = self._logs(root.resolve()), self._wanted.topic, self._wanted.partition
        names = [name for name in logs.names if topic in (None, logs.topic(name))]
        names = [name for name in names if partition in (None, logs.place(name)["partition"])]
        if not names:
            which = ("" if topic is None else f" of {topic!a}") + (
                "" if partition is None else f" in partition {partition}"
            )
            raise NothingToDump(f"{root} has no records{which}")
        for name in names:
            yield from self._log(root / name)

    def _log(self, directory: Path) -> Iterator[Row]:
        """Yield the rows of the segments of one log. Segments that a revised segment covers are skipped: it has
        replaced them, but they stay on the disk for a while."""
        files, covered = segments(directory), 0
        while files and files[0].base <= self._wanted.last:
            file = files.pop(0)
            if file.base < covered or (not file.revision and files and files[0].base <= self._wanted.first):
                continue
            try:
                end = yield from self._segment(file.path)
            except FileNotFoundError:
                yield {"kind": "removed", "file": str(file.path)}
            else:
                covered = end if file.revision else 0

    def _segment(self, path: Path) -> Generator[Row, None, int]:
        """Yield the rows of one segment file. Returns the offset after the last intact batch that was read."""
        wanted, directory, file, end = self._wanted, path.resolve().parent, segment_file(path), 0
        if (origin := origin_of(f"{directory.parent.name}/{directory.name}")) and origin.log:
            directory = directory.parent.with_name(origin.log)  # Where the file was before it came to the trash.
        logs = self._logs(directory.parent)
        topic = logs.topic(directory.name) or DECODED_TOPICS.get(wanted.decoder or "")
        if f"{directory.name}/" == SET_ASIDE_FOLDER:
            topic = topic or path.stem.partition("-")[2].rpartition("-")[0]  # The name is NUMBER-TOPIC-PARTITION.
        named = {} if file is None else {"base_offset": file.base, "revision": file.revision}
        described = {} if path.is_fifo() else {**logs.place(directory.name), **named, "bytes": path.stat().st_size}
        yield {"kind": "file", "file": str(path), **described}
        for batch in batches(path):
            if isinstance(batch, Remainder):
                row = {"kind": "incomplete", "position": batch.at, "bytes": batch.size}
                yield row | ({"damage": batch.damage} if batch.damage else {})
            elif batch.damage:
                yield _batch_row(batch) | {"damage": batch.damage}
            else:
                end = batch.header.next_offset
                if batch.header.base_offset > wanted.last:
                    break
                if end > wanted.first:
                    yield _batch_row(batch)
                    is_shown = self._is_shown(path, batch) if wanted.records else False
                    if is_shown:
                        yield from self._records(batch, topic)
                    elif is_shown is None and not is_data_directory(path.resolve().parent.parent):
                        # In a whole log, a transaction without a marker is open.
                        yield {"kind": "undecided", "records": batch.header.count}
        return end

    def _is_shown(self, path: Path, batch: StoredBatch) -> bool | None:
        """Whether the records of a batch are wanted; None if that depends on a marker that is missing."""
        if not self._wanted.committed or not batch.header.is_transactional or batch.header.is_control:
            return True
        if self._outcomes is None or path not in self._outcomes[0]:
            files = [path]
            if (file := segment_file(path)) is not None:
                files += [later.path for later in segments(path.parent) if later.base > file.base]
            self._outcomes = set(files), Outcomes(files)
        return self._outcomes[1].is_committed(batch.header)

    def _records(self, batch: StoredBatch, topic: str | None) -> Iterator[Row]:
        try:
            yield from (
                row for row in record_rows(batch, topic) if self._wanted.first <= row["offset"] <= self._wanted.last
            )
        except Refused as error:
            yield {"kind": "unreadable", "position": batch.at, "damage": error.message or error.code.name}


def _batch_row(batch: StoredBatch) -> Row:
    """Return the row of output that describes a batch. Fields that do not apply to the batch are left out."""
    header = batch.header
    row: Row = {
        "kind": "batch",
        "base_offset": header.base_offset,
        "last_offset": header.last_offset,
        "records": header.count,
        "position": batch.at,
        "bytes": header.size,
        "leader_epoch": header.leader_epoch,
        "max_timestamp": header.max_timestamp,
        "compression": CODEC_NAMES[header.compression] if header.compression < len(CODEC_NAMES) else "unknown",
        "crc": header.crc,
    }
    if header.has_producer:
        row |= {name: getattr(header, name) for name in ("producer_id", "producer_epoch", "base_sequence")}
    rare = {
        "log_append_time": bool(header.timestamp_type),
        "transactional": header.is_transactional,
        "control": header.is_control,
        "cleaned": header.last_offset_delta + 1 - header.count,
        "delete_horizon": header.delete_horizon,
    }
    return row | {name: value for name, value in rare.items() if value}
