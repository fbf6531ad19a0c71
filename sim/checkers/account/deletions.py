"""This module decides whether a rule allows the deletion of a record: DeleteRecords, retention, compaction or an
erasure.

Invariant: a rule is applied to the plan's settings, the clients' requests and the appended bytes. The log start offset
that a broker reports is never a reason by itself.
"""

from collections.abc import Mapping
from typing import Final

from odradek.core.log.partition.tier import Tier
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.records.batch import scan
from odradek.sim.checkers.account.stored import Records, StoredRecord, records_of

WEEK_MS: Final = 7 * 86_400_000
HIGH_WATERMARK: Final = -1
"""The offset with which a DeleteRecords request deletes all committed records."""


class Deletions:
    """This class holds the facts about one partition on which the rules of deletion depend."""

    def __init__(self, config: Mapping[str, str]) -> None:
        self.retention_bytes = int(config.get("retention.bytes", -1))
        self.retention_ms = int(config.get("retention.ms", WEEK_MS))
        self.is_compacted = "compact" in config.get("cleanup.policy", "")
        if "delete" not in config.get("cleanup.policy", "delete"):
            self.retention_bytes = self.retention_ms = -1
        self.start = 0
        """The highest log start offset that the partition is known to have had."""
        self.requested = 0
        """The highest offset in a DeleteRecords request, whatever its response."""
        self.requests_for_all = 0
        """The number of DeleteRecords requests with the offset -1 that may still take effect. That offset means the
        high watermark, so `requested` follows the high watermark while there are any."""
        self.erased: set[int] = set()
        """The offsets in EraseRecords requests, whose ranges have one each."""
        self.is_topic_deleted = False
        self._high_watermark = 0
        self.untiered = 0
        """The offset up to which records were uploaded when a client last switched tiering off. That act allows the
        deletion of the records below it."""
        self._tier: Tier | None = None
        self._sizes: dict[tuple[int, int], int] = {}
        """The size of each batch that a leader has appended, by its base offset and its CRC."""
        self._by_key: dict[bytes | None, set[tuple[StoredRecord, int]]] = {}
        """The appended records of each key, each with its leader epoch."""
        self._epoch_starts: dict[int, int] = {}
        """The first offset that was appended in each leader epoch."""
        self._transactional: dict[int, set[StoredRecord]] = {}
        """The records that each producer id has written in transactions."""
        self._commits: dict[int, int] = {}
        """The producer id of each commit marker, by its offset."""
        self._aborted: set[StoredRecord] = set()

    @property
    def needs_appends(self) -> bool:
        """Whether a rule of this partition depends on what is appended later."""
        return self.is_compacted or self.retention_bytes >= 0

    def was_requested(self, offset: int) -> bool:
        """Return whether a client has asked for the deletion or the erasure of the record at this offset."""
        return offset < self.requested or offset in self.erased

    def request(self, offset: int) -> None:
        """Observe the offset of a DeleteRecords request."""
        if offset == HIGH_WATERMARK:
            self.requests_for_all += 1
            offset = self._high_watermark
        self.requested = max(self.requested, offset)

    def responded(self, offset: int) -> None:
        """Observe that a DeleteRecords request with this offset has got its response."""
        if offset == HIGH_WATERMARK:
            self.requests_for_all -= 1

    def committed(self, high_watermark: int) -> None:
        """Observe the high watermark of a leader."""
        self._high_watermark = max(self._high_watermark, high_watermark)
        if self.requests_for_all:
            self.requested = max(self.requested, high_watermark)

    def tiered(self, tier: Tier | None, is_switched_off: bool) -> None:
        """Observe the partition's uploaded range, and its topic's setting, in the newest metadata."""
        self._tier = tier or self._tier
        if self._tier is None:
            return
        self.start = max(self.start, self._tier.start)
        if is_switched_off:
            self.untiered = max(self.untiered, self._tier.end)

    def appended(self, data: bytes) -> None:
        """Observe the batches that a leader appends."""
        for at, header in scan(data):
            self._sizes[header.base_offset, header.crc] = header.size
            if not self.is_compacted:
                continue
            self._epoch_starts.setdefault(header.leader_epoch, header.base_offset)
            batch = data[at : at + header.size]
            for record in records_of(batch):
                self._by_key.setdefault(record.key, set()).add((record, header.leader_epoch))
            if header.is_control and (marker := read_marker(batch)) is not None:
                self._ended(header.producer_id, header.base_offset, marker.commit)
            elif header.is_transactional:
                self._transactional.setdefault(header.producer_id, set()).update(records_of(batch))

    def _ended(self, producer_id: int, offset: int, commit: bool) -> None:
        if commit:
            self._commits[offset] = producer_id
            return
        committed = max((at for at, owner in self._commits.items() if owner == producer_id and at < offset), default=-1)
        self._aborted.update(
            record for record in self._transactional.get(producer_id, ()) if committed < record.offset < offset
        )

    def _is_truncated(self, record: StoredRecord, epoch: int) -> bool:
        return any(later > epoch and start <= record.offset for later, start in self._epoch_starts.items())

    def is_compacted_in(self, record: StoredRecord, held: Records) -> bool:
        """Return whether compaction explains why a replica with the records `held` lacks a record: the rule allows its
        removal, and the replica has a later record of the same history, so its log did not end or diverge before."""
        own_epoch = self._epoch_of(record)
        if own_epoch is None or self.rule_for(record, wall_ms=0) != "compaction":
            return False
        later_epochs = {self._epoch_of(later) for later in held if later.offset > record.offset}
        truncating = [
            epoch for epoch, start in self._epoch_starts.items() if epoch > own_epoch and start <= record.offset
        ]
        return any(
            epoch is not None and own_epoch <= epoch < min(truncating, default=epoch + 1) for epoch in later_epochs
        )

    def _epoch_of(self, record: StoredRecord) -> int | None:
        """Return the leader epoch in which a record of a compacted partition was appended."""
        return min((epoch for other, epoch in self._by_key.get(record.key, ()) if other == record), default=None)

    def is_past_retention(self, record: StoredRecord, wall_ms: int) -> bool:
        """Return whether `retention.bytes` follow a record, or it is older than `retention.ms` at this time."""
        later_bytes = sum(size for (base, _), size in self._sizes.items() if base > record.offset)
        return 0 <= self.retention_bytes <= later_bytes or 0 <= self.retention_ms < wall_ms - record.timestamp

    def rule_for(self, record: StoredRecord, wall_ms: int, is_at_risk: bool = False) -> str:
        """Return the rule that has deleted a missing record, or "" if none allows it. `wall_ms` is the latest time that
        any node's clock has shown. With `is_at_risk`, a record may have been lost after it replaced this one."""
        if self.is_topic_deleted:
            return "DeleteTopics"
        if record.offset in self.erased:
            return "EraseRecords"
        if record.offset < self.start:
            if record.offset < self.requested:
                return "DeleteRecords"
            if self.is_past_retention(record, wall_ms):
                return "retention"
            if record.offset < self.untiered:
                return "the end of tiering"
        is_replaced = any(
            later.offset > record.offset
            and later not in self._aborted
            and (is_at_risk or not self._is_truncated(later, epoch))
            for later, epoch in self._by_key.get(record.key, ())
        )
        if self.is_compacted and (is_replaced or record.value is None or record in self._aborted):
            return "compaction"
        return ""
