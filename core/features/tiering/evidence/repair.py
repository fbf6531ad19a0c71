"""This module uploads a lost or damaged object with batches of a segment again, from the local log.

Any replica may do this without a decision of the quorum: the bytes are put only if they have the checksums of the
segment's index, so the object gets exactly the content that its name has always stood for.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.effects import PutObject, Read
from odradek.core.errors import Refused
from odradek.core.events import ObjectDone
from odradek.core.features.tiering.bucket.store_requests import Completion
from odradek.core.features.tiering.layout.formats import ChunkEntry
from odradek.core.log.partition.reader import Probe
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.features.tiering.evidence.evidence import ReplicaEvidence

REPAIRED: Final = "a lost or damaged object of the bucket was uploaded again from the local log"


class PartRepair:
    """One attempt to upload the object `name` again, which consists of `chunks`. It calls `ended` once, whatever the
    result."""

    def __init__(
        self, evidence: ReplicaEvidence, name: str, chunks: list[ChunkEntry], ended: Callable[[Now, Out], None]
    ) -> None:
        self._evidence = evidence
        self._name = name
        self._chunks = chunks
        self._ended = ended
        self._erasure = self._erasure_number
        self._batches: list[bytes] = []
        """The bytes that were read so far."""
        self._complete = 0
        """The number of chunks that were read, and had the right checksum."""
        self._offset = chunks[0].base
        """The offset after the records that were read or requested."""
        self._chunk_bytes = 0
        self._chunk_crc = 0
        self._probe: Probe | None = None
        """The read in flight, if the log needs it only to find the position of a batch; otherwise None."""

    @property
    def _erasure_number(self) -> int:
        return self._evidence.checks.broker.metadata.image.erasures.get(self._evidence.partition, NO_ERASURES).number

    def begin(self, now: Now) -> None:
        """Start at the node's next wake-up."""
        self._evidence.checks.broker.timers.set(self, now.mono)

    def expire(self, now: Now, out: Out) -> None:
        """Read the next batches, or put the object when all were read."""
        checks, log = self._evidence.checks, self._evidence.log
        is_local = log.start <= self._offset <= self._chunks[-1].next <= log.written
        # An erasure waits for the puts in flight, and would not see the batches that a repair has in memory.
        may_be_erased = log.has_records_to_erase or self._erasure != self._erasure_number
        if not self._evidence.is_current or not is_local or may_be_erased:
            self._ended(now, out)
            return
        if self._complete == len(self._chunks):
            checks.store_requests.send_request(
                PutObject(self._name, tuple(self._batches), None), self._put_ended, now, out
            )
            return
        try:
            found = log.read(self._offset, checks.broker.limits.recovery_read_bytes, self._chunks[self._complete].next)
        except Refused:
            self._ended(now, out)
            return
        if isinstance(found, Probe):
            self._probe = found
            out.do(Read(found.file, found.at, found.size, checks.broker.expect_read(self)))
        elif found.size:
            self._offset = found.next
            out.do(Read(*found.slices[0], checks.broker.expect_read(self)))
        else:
            self._ended(now, out)

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Handle a completed read of the local log, and continue (see `FileReader`). Batches are added to the object to
        upload. Bytes that were read only to find the position of a batch go to `Log.learn`."""
        probe, self._probe = self._probe, None
        if probe is None and not self._take(data):
            self._ended(now, out)
            return
        if probe is not None and self._evidence.is_current:
            self._evidence.log.learn(probe, data, now, out)
        self.begin(now)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """End the attempt, because the log cannot be read (see `FileReader`)."""
        self._ended(now, out)

    def _take(self, data: bytes) -> bool:
        """Add batches to the current chunk.  Returns False if they are not the ones that were uploaded."""
        chunk = self._chunks[self._complete]
        self._batches.append(data)
        self._chunk_bytes += len(data)
        self._chunk_crc = crc32c(data, self._chunk_crc)
        if self._offset < chunk.next:
            return self._chunk_bytes < chunk.size
        is_same = (self._chunk_bytes, self._chunk_crc) == (chunk.size, chunk.crc)
        self._complete += 1
        self._chunk_bytes = self._chunk_crc = 0
        return is_same

    def _put_ended(self, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectDone):
            self._evidence.checks.count_repair()
            offsets = {"first_offset": self._chunks[0].base, "last_offset": self._chunks[-1].next - 1}
            out.note(REPAIRED, level="warning", name=self._name, **self._evidence.log_fields, **offsets)
        self._ended(now, out)
