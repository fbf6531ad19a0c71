"""This module copies the batches of many partitions from a cluster into the files of a backup.

One Fetch to each leader names all its unfinished partitions. The next Fetch needs the offsets that this one returns, so
the line is idle for a round trip between the two. Responses therefore grow until that pause is small beside them, and a
thread writes the batches of one round while those of the next arrive.

Invariant: a partition that cannot be read stops no other one. The responses of one round have about `ROUND_BYTES_MAX`
at most, two rounds are in memory, and one file is open at a time.
"""

import hashlib
import os
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from time import monotonic

from odradek.core.records.batch import parse
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, TimedOut
from odradek.io.client.fetcher import Fetcher
from odradek.io.tools.backup.archive import SavedLog

CATCH_UPS_MAX = 20
RESPONSE_BYTES_MIN = 1 << 20
RESPONSE_BYTES_MAX = 32 << 20
ROUND_BYTES_MAX = 64 << 20
ROUND_S = 2.0
"""Responses get the size that arrives in about this time, so that they do not time out on a slow line."""
GROWTH_MAX = 8


class LogCopy:
    """The copy of one partition in the file `path`. `log` is the plan at first, and the result after `copy_logs`.

    Compaction may remove a record because a newer one with the same key lies beyond the planned end. So a compacted log
    is read until the copy has caught up with it; otherwise that key would be missing.
    """

    def __init__(self, path: Path, log: SavedLog, is_compacted: bool) -> None:
        self.log = log
        self.error: ClientError | None = None
        """Why the offsets `missing` were not saved."""
        self.missing = range(0)
        self.is_transactional: bool | None = None
        """Whether the last saved batch is part of a transaction; None if there is no batch."""
        self._path = path
        self._is_compacted = is_compacted
        self._digest = hashlib.sha256()
        self._catch_ups = 0

    def accept(self, batches: list[memoryview], progress: Tally) -> list[memoryview]:
        """Add the batches that belong to the copy to `log`, and return them. They must then be passed to `write`."""
        log = self.log
        accepted = []
        for batch in batches:
            header = parse(batch)
            if header.base_offset >= log.end and not self._is_compacted:
                break
            accepted.append(batch)
            self.is_transactional = header.is_transactional
            progress.add(header.count, header.size)
            if header.size > log.largest:
                log = log._replace(largest=header.size, codec=header.compression)
            log = log._replace(bytes=log.bytes + header.size, last_offset=header.last_offset, last_crc=header.crc)
        self.log = log
        return accepted

    def write(self, batches: list[memoryview]) -> None:
        """Append batches to the file, and sync it. This method runs in the writing thread."""
        data = b"".join(batches)  # The thread then rarely needs the interpreter's lock.
        self._digest.update(data)
        with self._path.open("ab") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())

    def is_complete(self, partition: TopicPartition, position: int, present_end: int) -> bool:
        """Whether the copy is complete at `position`. If a compacted log has grown, its planned end moves."""
        if position >= self.log.end and self._is_compacted:
            self.log = self.log._replace(end=max(position, present_end))
            self._catch_ups += 1
            if position < self.log.end and self._catch_ups >= CATCH_UPS_MAX:
                raise Failed(
                    f"the compacted partition {partition} grows faster than it can be saved: try at a quieter time"
                )
        return position >= self.log.end

    def give_up(self, position: int, error: ClientError) -> None:
        """End the copy at `position`. The file keeps what was read."""
        self.error = error
        self.missing = range(position, self.log.end)
        self.log = self.log._replace(end=position)

    def finish(self) -> None:
        self.log = self.log._replace(sha256=self._digest.hexdigest())


_Round = list[tuple[LogCopy, list[memoryview]]]
"""The batches that one round has fetched for each copy."""


def copy_logs(client: Client, copies: Mapping[TopicPartition, LogCopy], progress: Tally, reporter: Reporter) -> None:
    """Fill and sync the files. A partition that cannot be read gets its `error`. Raises `Failed`, `ClientError` or
    OSError."""
    with ThreadPoolExecutor(1, "backup writer") as writer:
        writing: Future[None] | None = None
        for fetched in _rounds(client, copies, progress, reporter):
            if writing is not None:
                writing.result()
            writing = writer.submit(_write, fetched)
        if writing is not None:
            writing.result()
    for copy in copies.values():
        copy.finish()


def _write(fetched: _Round) -> None:
    for copy, batches in fetched:
        copy.write(batches)


def _rounds(
    client: Client, copies: Mapping[TopicPartition, LogCopy], progress: Tally, reporter: Reporter
) -> Iterator[_Round]:
    """Fetch until each copy is complete or has failed, and yield the batches of each round."""
    fetched: _Round = []

    def take(partition: TopicPartition, batches: list[memoryview]) -> None:
        if accepted := copies[partition].accept(batches, progress):
            fetched.append((copies[partition], accepted))

    positions = {partition: copy.log.own_start for partition, copy in copies.items()}
    fetcher = Fetcher(client, positions, committed=True, raw=take)
    round_bytes = RESPONSE_BYTES_MIN
    moved_at = monotonic()
    while positions:
        leader_count = max(1, len(set(client.retry(lambda: client.leaders(positions)).succeeded.values())))
        response_bytes = min(max(round_bytes // leader_count, RESPONSE_BYTES_MIN), RESPONSE_BYTES_MAX)
        fetcher.response_bytes = fetcher.partition_bytes = response_bytes
        before = dict(positions)
        began_at = monotonic()
        errors = fetcher.poll_each()
        received_bytes = sum(len(batch) for _, batches in fetched for batch in batches)
        attainable_bytes = int(received_bytes * ROUND_S / max(monotonic() - began_at, 0.001))
        round_bytes = min(attainable_bytes, GROWTH_MAX * response_bytes * leader_count, ROUND_BYTES_MAX)
        while fetcher.skipped:
            reporter.warn(f"odradek: {fetcher.skipped.pop(0)}")
        if positions != before or errors or fetcher.throttled:
            moved_at = monotonic()
        is_stuck = monotonic() - moved_at > 2 * client.patience_s
        for partition, position in list(positions.items()):
            copy = copies[partition]
            if isinstance(error := errors.get(partition), TimedOut):
                raise error
            if position < before[partition] or is_stuck:
                raise Failed(
                    f"{partition} had records up to offset {copy.log.end}, but gives none from {before[partition]} "
                    "on: try again"
                )
            if error is not None:
                copy.give_up(position, error)
            if error is not None or copy.is_complete(partition, position, fetcher.ends.get(partition, 0)):
                del positions[partition]
        yield fetched
        fetched = []
