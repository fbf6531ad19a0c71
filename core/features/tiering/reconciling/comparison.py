"""This module checks whether a local log and an upload have the same batch at one offset.

Leader epochs cannot show that, because a cluster that is put back from a snapshot uses the same epochs again. So the
checksums of the two batches are compared. They cover the records, their timestamps and their producer.
"""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.errors import Refused
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.caching.downloads import RETRY_MS, ChunkDownload, DownloadQueue, Downloads
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.layout.formats import ChunkEntry, check_chunk
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.log.partition import checked
from odradek.core.log.partition.checked import Unchecked
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.reader import Probe
from odradek.core.log.partition.tier import Awaited, ObjectWaiter, Tier
from odradek.core.records.batch import Header, parse, scan
from odradek.core.records.thin import is_thinned
from odradek.core.types import MS, Buffer, Now, Offset

_kept_by_erasure: Final = attrgetter(
    "base_offset", "last_offset_delta", "base_timestamp", "producer_id", "base_sequence"
)


class BatchComparison:
    """The comparison of the batches that hold `offset`, in `log` and in the uploads of `tier`.

    While it reads the disk, it acts as the download of an `Awaited`, so that its caller waits for both in the same way.
    """

    failure = ""
    broken = ""

    def __init__(
        self, broker: TieringServices, store_requests: StoreRequests, log: Log, tier: Tier, offset: Offset
    ) -> None:
        self._broker = broker
        self._downloads = Downloads(DownloadQueue(broker, store_requests, 1), on_loss=None)
        self._log = log
        self.tier = tier
        self.offset = offset
        self.waiters: dict[ObjectWaiter, None] = {}
        self._in_flight: Probe | Unchecked | None = None
        self._local: Header | None = None
        self._uploaded: Header | None = None

    def differs(self, pages: TierPages, now: Now, out: Out) -> bool:
        """Return whether the two have different records. Raises `Awaited` until both batches have been read."""
        if self._local is None:
            self._read_local(now, out)
            raise Awaited(self)
        if self.offset < self.tier.start:
            # The bucket has deleted that batch. A local one that is newer than all uploads did not precede them.
            return 0 <= self.tier.max_time < self._local.max_timestamp and self._local.count > 0
        if self._uploaded is None:
            part, chunk, _ = pages.chunk_at(self.tier, self.offset)
            raise Awaited(self._downloads.want((part, chunk.at, chunk.size), partial(self._take_chunk, chunk)))
        local, uploaded = self._local, self._uploaded
        if not local.count or not uploaded.count:
            return False  # A repair leaves batches without records in the place of damaged ones.
        if is_thinned(local) or is_thinned(uploaded):  # An erasure may have reached only one of them.
            return _kept_by_erasure(local) != _kept_by_erasure(uploaded)
        return local.crc != uploaded.crc

    def _take_chunk(self, chunk: ChunkEntry, download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        check_chunk(chunk, data)
        for _, header in scan(data):
            self._uploaded = header
            if header.next_offset > self.offset:
                break
        download.finish(now, out)

    def _read_local(self, now: Now, out: Out) -> None:
        if self._in_flight is not None:
            return
        log = self._log
        try:
            found = log.read(self.offset, 1, log.written) if self.offset < log.written else None
        except Refused:
            found = None
        if isinstance(found, Probe):
            self._in_flight = found
        elif found is not None and found.size:
            self._in_flight = Unchecked(*found.slices[0], log.generation, found.first, found.next, found.size, now.mono)
        else:
            self._broker.timers.set(self, now.mono + RETRY_MS * MS)
            return
        out.do(Read(self._in_flight.file, self._in_flight.at, self._in_flight.size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Have the log check the bytes that were read, and keep the header of an intact batch."""
        read, self._in_flight = self._in_flight, None
        assert read is not None
        if not self._log.closed:
            self._log.learn(read, data, now, out)
            if isinstance(read, Unchecked) and not self._log.quarantined and not checked.is_stale(self._log, read):
                self._local = parse(data)
        self.expire(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report an unreadable range to the log, and try again after a pause."""
        read, self._in_flight = self._in_flight, None
        assert read is not None
        if not self._log.closed:
            self._log.unreadable(read, why, now, out)
        self._broker.timers.set(self, now.mono + RETRY_MS * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Wake the caller, which calls `differs` again."""
        waiters, self.waiters = self.waiters, {}
        for waiter in waiters:
            waiter.arrived(now, out)
