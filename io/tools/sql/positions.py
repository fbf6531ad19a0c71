"""This module keeps the positions of an export to Parquet, and checks them against the topic.

The names of the Parquet files alone decide where the export continues, so no kill can repeat or skip a record. The file
`POSITIONS` adds the evidence that names cannot give. It may be missing, or older than the Parquet files, after a kill
or a run of an earlier release. The rows of the files then stand in for it.

The check has one rule: the newest record that the topic has before the end of the files must be an exported one. If a
broker has given exported offsets to other records, it is not. Retention and compaction only remove records, so they
cannot break the rule.
"""

import json
import re
from pathlib import Path
from typing import NamedTuple

import duckdb

from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition
from odradek.io.tools.sql.last_records import LastRecord, newest_records
from odradek.io.tools.sql.layouts import file_pattern
from odradek.io.tools.sql.scan import Spans

FILE = re.compile(r"(\d+)-(\d{20})-(\d{20})\.parquet")
POSITIONS = "_positions.json"
ROW_TIME = "select epoch_ms(_timestamp) from read_parquet($1, hive_partitioning = false) where _offset = $2"
YEAR_10000_MS = 253_402_300_800_000


class Position(NamedTuple):
    """How far the export of one partition has come."""

    read_end: int = 0
    """The first offset that was neither read nor reported as deleted. A later log start means missed records."""
    files_end: int = 0
    """The offset after the partition's last Parquet file, or 0 if it has none."""
    last: LastRecord | None = None
    """The newest exported record that the topic was seen to have."""


class Positions:
    """The position of each partition of the export in the directory `home`. Raises `Failed` and `OSError`."""

    def __init__(self, client: Client, database: duckdb.DuckDBPyConnection, home: Path) -> None:
        self._client = client
        self._database = database
        self._home = home
        self.stored = _read(home / POSITIONS)
        """What the file `POSITIONS` has."""
        self.current = {number: Position(position.read_end) for number, position in self.stored.items()}
        for number, files in self._files().items():
            end = max(offsets.stop for offsets in files)
            stored = self.stored.get(number, Position())
            self.current[number] = stored if stored.files_end == end else Position(end, end)

    def text(self) -> str:
        """Return the content of `POSITIONS` for the current positions."""
        partitions = {
            number: position._asdict() | {"last": position.last._asdict() if position.last else None}
            for number, position in sorted(self.current.items())
        }
        return json.dumps({"partitions": partitions}) + "\n"

    def add_partitions(self, spans: Spans) -> None:
        """Give each partition a position. The first run begins at the log's start. A partition that appears later is
        new, so all its records are expected."""
        for partition, span in spans.items():
            self.current.setdefault(partition.partition, Position(0 if self.stored else span.start))

    def beyond(self, spans: Spans) -> dict[int, int]:
        """Return the end in the topic of each partition whose files reach further. `spans` has the whole topic."""
        ends = dict.fromkeys(self.current, 0) | {partition.partition: span.stop for partition, span in spans.items()}
        return {number: ends[number] for number, position in self.current.items() if position.files_end > ends[number]}

    def verify(self, spans: Spans) -> dict[TopicPartition, bool]:
        """Return whether each partition of `spans` keeps the rule of this module. A partition is left out if the topic
        or the files have no record to compare."""
        exported = {
            partition: range(span.start, self.current.get(partition.partition, Position()).files_end)
            for partition, span in spans.items()
        }
        verdicts = {}
        files: dict[int, dict[range, Path]] = {}
        for partition, record in newest_records(self._client, exported).items():
            position = self.current[partition.partition]
            if position.last is not None and record.offset >= position.last.offset:
                verdicts[partition] = record == position.last
                continue
            files = files or self._files()
            has_row = self._has_row(files.get(partition.partition, {}), record)
            if has_row is not None:
                verdicts[partition] = has_row
            if has_row and position.last is None:
                self.current[partition.partition] = position._replace(last=record)
        return verdicts

    def _files(self) -> dict[int, dict[range, Path]]:
        """The Parquet files of each partition, by the offsets in their names."""
        files: dict[int, dict[range, Path]] = {}
        for path in self._home.iterdir():
            if named := FILE.fullmatch(path.name):
                files.setdefault(int(named[1]), {})[range(int(named[2]), int(named[3]) + 1)] = path
        return files

    def _has_row(self, files: dict[range, Path], record: LastRecord) -> bool | None:
        """Whether a row has the record's offset and time. None means that its file is gone or unreadable; the export
        warns of unreadable files when it starts."""
        path = next((path for offsets, path in files.items() if record.offset in offsets), None)
        if path is None:
            return None
        try:
            rows = self._database.execute(ROW_TIME, [file_pattern(path), record.offset]).fetchall()
        except duckdb.InterruptException:
            raise
        except duckdb.Error:
            return None
        if not rows:
            return False
        (time_ms,) = rows[0]
        if time_ms is None:  # The column has NULL for a timestamp that is no date.
            return not 0 <= record.timestamp_ms < YEAR_10000_MS
        return bool(time_ms == record.timestamp_ms)


def _read(path: Path) -> dict[int, Position]:
    try:
        return {
            int(number): Position(
                int(fields["read_end"]),
                int(fields["files_end"]),
                LastRecord(*(int(fields["last"][name]) for name in LastRecord._fields)) if fields["last"] else None,
            )
            for number, fields in json.loads(path.read_bytes())["partitions"].items()
        }
    except FileNotFoundError:
        return {}
    except ValueError, KeyError, TypeError, AttributeError, OverflowError:
        raise Failed(
            f"{path} is damaged, or belongs to another program: move it away to continue after the Parquet files"
        ) from None
