"""This module writes the committed records of a topic into Parquet files.

Invariant: a file has its name only when it is whole and on disk, and the name has its offsets. So the directory alone
says where to continue, and each record is in one file, also after a kill.
"""

import json
import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from time import monotonic, sleep
from typing import NamedTuple

import duckdb
from arro3.core import RecordBatch, Table

from odradek.io.base.errors import Failed
from odradek.io.base.system_support import UNIX
from odradek.io.client import Client, TopicPartition
from odradek.io.tools.sql.database import connect, interruptible
from odradek.io.tools.sql.scan import Spans, chunks, spans_of
from odradek.io.tools.sql.shapes import RecordDecoder, literal
from odradek.io.tools.sql.table import Problems, TopicTable

FILE = re.compile(r"(\d+)-(\d{20})-(\d{20})\.parquet")
SOURCE, UNFINISHED = "_topic.json", "_unfinished.tmp"
"""Spark and Hive skip names that begin with `_`."""

FILE_BYTES = 64 * 1024 * 1024


class Written(NamedTuple):
    """One file, and the warnings since the file before."""

    path: Path
    records: int
    warnings: list[str]


class Export:
    """The export of one topic into the directory `home`. A file ends when its records take `file_bytes` of memory. With
    `strict`, a record that does not decode raises `QueryError`."""

    def __init__(
        self,
        client: Client,
        topic: str,
        home: Path,
        decoder: RecordDecoder | None = None,
        *,
        strict: bool = False,
        file_bytes: int = FILE_BYTES,
    ) -> None:
        self._client = client
        self._topic = topic
        self._home = home
        self._decoder = decoder
        self._strict = strict
        self._file_bytes = file_bytes
        self._notes: list[str] = []

    def run(self, interval_s: float | None = None) -> Iterator[Written]:
        """Write what is there; with `interval_s`, again and again.  Raises `Failed`, `ClientError` and `OSError`."""
        self._client.topics([self._topic])
        self._home.mkdir(parents=True, exist_ok=True)
        with interruptible(), _locked(self._home), closing(connect()) as database:
            table = TopicTable(self._topic, database, self._decoder)
            positions = self._positions()
            while True:
                began = monotonic()
                for partition, span in self._spans(positions).items():
                    yield from self._partition(database, table, partition, span)
                    positions[partition.partition] = span.stop
                if interval_s is None:
                    return
                sleep(max(0.0, began + interval_s - monotonic()))

    def _positions(self) -> dict[int, int]:
        positions: dict[int, int] = {}
        for path in self._home.iterdir():
            if named := FILE.fullmatch(path.name):
                positions[int(named[1])] = max(positions.get(int(named[1]), 0), int(named[3]) + 1)
        return positions

    def _spans(self, positions: dict[int, int]) -> Spans:
        self._client.forget()
        spans = spans_of(self._client, self._topic)
        self._check_source()
        for partition, span in spans.items():
            at = positions.get(partition.partition, span.start)
            if at > span.stop:
                raise Failed(
                    f"{self._home} has {partition} up to offset {at}, but it ends at {span.stop}: use a new directory"
                )
            if at < span.start:
                self._notes.append(
                    f"offsets {at} to {span.start - 1} of {partition} were deleted before they were exported"
                )
            spans[partition] = range(max(at, span.start), span.stop)
        return spans

    def _check_source(self) -> None:
        """Offsets mean nothing for another topic, or for one that was created again."""
        source = {"topic": self._topic, "id": self._client.topics([self._topic])[self._topic].id.hex()}
        text = json.dumps(source).encode() + b"\n"
        if not (self._home / SOURCE).exists():
            (self._home / UNFINISHED).write_bytes(text)
            self._publish(SOURCE)
        elif (self._home / SOURCE).read_bytes().strip() != text.strip():
            raise Failed(f"{self._home} has the export of another topic, or of a deleted one: use a new directory")

    def _partition(
        self, database: duckdb.DuckDBPyConnection, table: TopicTable, partition: TopicPartition, span: range
    ) -> Iterator[Written]:
        batches: list[RecordBatch] = []
        first, size, problems = span.start, 0, Problems(self._strict)
        for _, records in chunks(self._client, {partition: span}, self._notes.append):
            if size >= self._file_bytes:  # The last file must not be empty: its name has the end of the span.
                offsets = range(first, int(records.offsets[0]))
                yield self._write(database, table, partition, offsets, batches, problems)
                batches, first, size, problems = [], offsets.stop, 0, Problems(self._strict)
            batches.append(table.batch(partition, records, problems))
            size += batches[-1].nbytes
        if batches:
            yield self._write(database, table, partition, range(first, span.stop), batches, problems)

    def _write(
        self,
        database: duckdb.DuckDBPyConnection,
        table: TopicTable,
        partition: TopicPartition,
        offsets: range,
        batches: list[RecordBatch],
        problems: Problems,
    ) -> Written:
        self._check_source()
        name = f"{partition.partition}-{offsets.start:020}-{offsets.stop - 1:020}.parquet"
        target = literal(str(self._home.absolute() / UNFINISHED))
        database.register("pending", Table.from_batches(batches))
        try:
            options = "format parquet, compression zstd, use_tmp_file false"
            database.execute(f"copy ({table.select('pending')}) to {target} ({options})")
        except duckdb.Error as error:
            raise Failed(f"{self._home / name} cannot be written: {error}") from None
        database.unregister("pending")
        self._publish(name)
        warnings = [*self._notes, *problems.sentences()]
        self._notes.clear()
        return Written(self._home / name, sum(batch.num_rows for batch in batches), warnings)

    def _publish(self, name: str) -> None:
        """A later file must not reach the disk before this one: a gap would never be filled."""
        with (self._home / UNFINISHED).open("rb+") as file:
            os.fsync(file.fileno())
        (self._home / UNFINISHED).replace(self._home / name)
        if UNIX:
            with _opened(self._home) as directory:
                os.fsync(directory)


@contextmanager
def _opened(home: Path) -> Iterator[int]:
    directory = os.open(home, os.O_RDONLY)
    try:
        yield directory
    finally:
        os.close(directory)


@contextmanager
def _locked(home: Path) -> Iterator[None]:
    """Lock the directory against other exports, except on Windows, which has no such lock."""
    if not UNIX:
        yield
        return
    import fcntl  # noqa: PLC0415

    with _opened(home) as directory:
        try:
            fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failed(f"another export is writing into {home}") from None
        yield
