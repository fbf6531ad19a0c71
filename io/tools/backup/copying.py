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
from types import MappingProxyType
from typing import Protocol

from odradek.core.records.batch import parse
from odradek.core.types import Buffer
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, TimedOut
from odradek.io.client.fetcher import Fetcher
from odradek.io.tools.backup.archive import SavedLog, SavedPart, part_path
from odradek.io.tools.backup.thinning import batch_without

RESPONSE_BYTES_MIN = 1 << 20
RESPONSE_BYTES_MAX = 32 << 20
ROUND_BYTES_MAX = 64 << 20
ROUND_S = 2.0
"""Responses get the size that arrives in about this time, so that they do not time out on a slow line."""
GROWTH_MAX = 8
PURGED_SUFFIX = "-repartition"
"""Kafka Streams deletes the records of such a topic when it has processed them, so a backup does not miss them."""


class LogReader(Protocol):
    """What `read_logs` fills: a log that is read from `position` until that is at `end` or beyond."""

    position: int
    end: int

    def reach(self, position: int, error: ClientError | None) -> None:
        """Note how far the log is read. After an error it is read no further."""


class LogCopy:
    """The copy of the committed records of one partition in the file `path`. It continues the planned `log`."""

    def __init__(self, partition: TopicPartition, path: Path, log: SavedLog) -> None:
        self.position = log.own_start
        self.end = log.end
        self.error: ClientError | None = None
        """Why the offsets from `position` on were not saved."""
        self.writers: set[int] = set()
        """The ids of the producers that have written to the log in transactions."""
        self.unthinned: ClientError | None = None
        """Why the first batch is saved with its records from below the start of the log."""
        self._partition = partition
        self._log = log
        self._path = path
        self._digest = hashlib.sha256()

    @property
    def is_provisional(self) -> bool:
        return self._log.stable_last_batch is not None

    def count(self, batches: list[memoryview], progress: Tally) -> list[Buffer]:
        """Add batches to the description of the log. Returns them without their deleted records, for `write`."""
        log = self._log
        live = []
        for batch in batches:
            stored = header = parse(batch)
            kept: Buffer | None = batch
            if stored.base_offset < log.start:
                kept = self._without_deleted(batch)
                header = stored if kept is None else parse(kept)
            if kept is None:
                continue
            live.append(kept)
            if header.is_transactional:
                self.writers.add(header.producer_id)
            progress.add(header.count, header.size)
            if (size := max(header.size, stored.size)) > log.largest:
                log = log._replace(largest=size, codec=header.compression)
            # The next incremental backup compares the checksum with that of the cluster's batch.
            log = log._replace(bytes=log.bytes + header.size, last_offset=stored.last_offset, last_crc=stored.crc)
        self._log = log
        return live

    def _without_deleted(self, batch: Buffer) -> Buffer | None:
        try:
            return batch_without(self._partition, batch, [range(self._log.start)])
        except ClientError as error:
            self.unthinned = error
            return batch

    def write(self, batches: list[Buffer]) -> None:
        """Append batches to the file. This method may run in the writing thread."""
        data = b"".join(batches)  # The thread then rarely needs the interpreter's lock.
        self._digest.update(data)
        with self._path.open("ab") as file:
            file.write(data)

    def append(self, batches: list[memoryview], progress: Tally) -> None:
        if live := self.count(batches, progress):
            self.write(live)

    def reach(self, position: int, error: ClientError | None) -> None:
        self.position = position
        self.error = error

    def begin_provisional_file(self, first_open: int) -> None:
        """Turn the file into a part that ends at an open transaction. The records after that get a new file, which the
        next incremental backup reads again, because the transaction may have committed by then."""
        if self.is_provisional:
            return
        log = self._log
        if log.bytes:
            self._sync()
            part = SavedPart(log.own_start, first_open, log.bytes, self._digest.hexdigest())
            self._path.rename(part_path(self._path, part))
            log = log._replace(bytes=0, parts=(*log.parts, part))
            self._digest = hashlib.sha256()
        self._log = log._replace(stable_last_batch=(log.last_offset, log.last_crc))

    def finish(self) -> SavedLog:
        """Sync the file, and return the description of the log."""
        log = self._log._replace(end=self.position)
        if log.bytes:
            self._sync()
            log = log._replace(sha256=self._digest.hexdigest())
        return log

    def _sync(self) -> None:
        with self._path.open("ab") as file:
            os.fsync(file.fileno())


def copy_logs(client: Client, copies: Mapping[TopicPartition, LogCopy], progress: Tally, reporter: Reporter) -> None:
    """Fill the files up to the planned ends. A partition that cannot be read gets its `error`. Raises `Failed`,
    `ClientError` or OSError."""
    readable = {partition: copy for partition, copy in copies.items() if copy.error is None}
    with ThreadPoolExecutor(1, "backup writer") as writer:
        writing: Future[None] | None = None
        for fetched in read_logs(client, readable, reporter, committed=True):
            counted = [(copy, live) for copy, batches in fetched if (live := copy.count(batches, progress))]
            if writing is not None:
                writing.result()
            writing = writer.submit(_write, counted)
        if writing is not None:
            writing.result()


def _write(fetched: list[tuple[LogCopy, list[Buffer]]]) -> None:
    for copy, batches in fetched:
        copy.write(batches)


def read_logs[R: LogReader](
    client: Client,
    readers: Mapping[TopicPartition, R],
    reporter: Reporter,
    *,
    committed: bool,
    partition_bytes: Mapping[TopicPartition, int] = MappingProxyType({}),
) -> Iterator[list[tuple[R, list[memoryview]]]]:
    """Fetch until each reader is at its end or has failed, and yield the batches of each round. Unless only `committed`
    batches are wanted, they include the markers of transactions. `partition_bytes` limits what a Fetch requests of
    these partitions."""
    fetched: list[tuple[R, list[memoryview]]] = []

    def take(partition: TopicPartition, batches: list[memoryview]) -> None:
        if batches:
            fetched.append((readers[partition], batches))

    positions = {partition: reader.position for partition, reader in readers.items() if reader.position < reader.end}
    if not positions:
        return
    fetcher = Fetcher(client, positions, committed=committed, raw=take, markers=not committed)
    fetcher.purged_topics = {partition.topic for partition in positions if partition.topic.endswith(PURGED_SUFFIX)}
    fetcher.bytes_by_partition = partition_bytes
    # Twice the sum leaves room for leaders that have more than their share.
    round_bytes = min(max(RESPONSE_BYTES_MIN, 2 * sum(partition_bytes.values())), ROUND_BYTES_MAX)
    moved_at = monotonic()
    while positions:
        leaders = client.retry(lambda: client.leaders(positions)).ignoring_errors(because="the fetch reports them")
        leader_count = max(1, len(set(leaders.values())))
        response_bytes = min(max(round_bytes // leader_count, RESPONSE_BYTES_MIN), RESPONSE_BYTES_MAX)
        fetcher.response_bytes = fetcher.partition_bytes = response_bytes
        before = dict(positions)
        began_at = monotonic()
        errors = fetcher.poll_each()
        received_bytes = sum(len(batch) for _, batches in fetched for batch in batches)
        attainable_bytes = int(received_bytes * ROUND_S / max(monotonic() - began_at, 0.001))
        round_bytes = min(attainable_bytes, GROWTH_MAX * response_bytes * leader_count, ROUND_BYTES_MAX)
        while fetcher.skipped:
            reporter.warn_harmless(f"odradek: {fetcher.skipped.pop(0)}")
        if positions != before or errors or fetcher.throttled:
            moved_at = monotonic()
        is_stuck = monotonic() - moved_at > 2 * client.patience_s
        for partition, position in list(positions.items()):
            reader = readers[partition]
            if isinstance(error := errors.get(partition), TimedOut):
                raise error
            if position < before[partition] or is_stuck:
                raise Failed(
                    f"{partition} had records up to offset {reader.end}, but gives none from {before[partition]} "
                    "on: try again"
                )
            reader.reach(position, error)
            if error is not None or position >= reader.end:
                del positions[partition]
        yield fetched
        fetched = []
