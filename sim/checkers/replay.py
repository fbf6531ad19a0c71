"""This checker verifies that replaying a coordinator's log, whole or from its last checkpoint, gives its live state.

Invariant: it checks only when all appends are written and no decision is in flight, so that both sides have the same
records. A replay continues the previous replay only if the files still begin with the bytes that were read then.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from odradek.core.coordinator.checkpoint import HEADER_NAME, checkpoint_in
from odradek.core.coordinator.host import ShardHost
from odradek.core.features.groups.feature import GROUPS
from odradek.core.features.groups.ledger import GroupLedger
from odradek.core.features.groups.memory_budget import CoordinatorMemory
from odradek.core.features.transactions.schema import entry_record
from odradek.core.log.log import Log
from odradek.core.metadata import snapshots
from odradek.core.node import Node
from odradek.core.quorum.image import Image
from odradek.core.quorum.names import TRANSACTIONS_TOPIC
from odradek.core.quorum.records import decode
from odradek.core.records.batch import Header, scan
from odradek.core.records.build import Record
from odradek.sim.checkers.files import parsed
from odradek.sim.checkers.unpacked import ABORT_KEY, unpacked
from odradek.sim.world import Violation
from odradek.sim.world.disk import Disk

decoded = lru_cache(maxsize=4096)(decode)
"""A cached `decode` of metadata records, because each node has the same ones."""


class Replays:
    """The replays of one machine's logs, each with the bytes that it has read."""

    def __init__(self) -> None:
        self.image: Image | None = None
        self.read = b""
        self.base = (0, b"")
        """The end and the bytes of the snapshot with which `image` began."""
        self.ledgers: dict[tuple[str, int], tuple[GroupLedger, bytes]] = {}
        """A cache of the group state that a replay has given, with the bytes that were replayed. The key is the log's
        name and the limit `foreign_records_per_shard` that the replay used."""

    def check(self, node: Node, disk: Disk) -> int:
        """Compare the live metadata image and group coordinators with a replay of their logs, wherever that is possible
        now. Returns the number of comparisons."""
        compared = 0
        metadata = node.broker.metadata
        if metadata.applied == metadata.log.end and (data := whole(metadata.log, disk)) is not None:
            if self._image(node, disk, data) != metadata.image:
                raise Violation("StateEqualsReplay", "the metadata image differs from a replay of its log")
            compared += 1
        for host in GROUPS.of(node.broker).hosts.values():
            log = host.leader.log
            if host.loading or (data := whole(log, disk)) is None:
                continue
            foreign_max, live = node.limits.foreign_records_per_shard, _content(host.shard.ledger)
            if log.start == 0 and _content(self._ledger(log.name, foreign_max, data)) != live:
                raise Violation("StateEqualsReplay", f"shard {host.shard.partition} differs from a replay of its log")
            from_checkpoint = since_checkpoint(data, host.kind.checkpoint_key)
            if (
                from_checkpoint is not None
                and _content(self._ledger(f"{log.name} short", foreign_max, from_checkpoint)) != live
            ):
                raise Violation("CheckpointSuffices", f"{host.name} differs from a replay from its checkpoint")
            compared += 1
        transactions = node.broker.coordinators.get(TRANSACTIONS_TOPIC)
        for other in () if transactions is None else transactions.hosts.values():
            if not other.loading and other.history.since.start and (data := whole(other.leader.log, disk)) is not None:
                _check_ids(other, since_checkpoint(data, other.kind.checkpoint_key) or data)
        return compared

    def _image(self, node: Node, disk: Disk, data: bytes) -> Image:
        """Return the metadata image that results from the newest snapshot, if there is one, and the later records."""
        latest = node.broker.metadata.snapshots.latest
        begins, snapshot = 0, b""
        if latest is not None:
            begins, snapshot = latest.end, bytes(disk.files[snapshots.file_of(latest)].cache or b"")
        if self.image is None or self.base != (begins, snapshot) or not data.startswith(self.read):
            self.image, self.read, self.base = Image(node.broker.cluster_id), b"", (begins, snapshot)
            for kept in snapshots.decode(snapshot)[1].records if latest is not None else ():
                self.image.apply(kept)
        for header, record in records_in(data[len(self.read) :]):
            if record.value is not None and not header.is_control and record.offset >= begins:
                self.image.apply(decoded(record.value))
        self.read = data
        return self.image

    def _ledger(self, name: str, foreign_max: int, data: bytes) -> GroupLedger:
        ledger, read = self.ledgers.get((name, foreign_max), (None, b""))
        if ledger is None or not data.startswith(read):
            ledger, read = GroupLedger(foreign_max, CoordinatorMemory(1 << 60)), b""
        for header, record in records_in(data[len(read) :]):
            assert record.key is not None
            if header.is_control:
                ledger.end_txn(header.producer_id, record.key != ABORT_KEY)
            else:
                ledger.apply(record.key, record.value, header.producer_id)
        self.ledgers[name, foreign_max] = (ledger, data)
        return ledger


def _content(ledger: GroupLedger) -> tuple[object, ...]:
    return ledger.metadata, ledger.records, ledger.offsets, ledger.pending, ledger.by_topic


def _check_ids(host: ShardHost[Any], data: bytes) -> None:
    newest = {record.key: record.value for _, record in records_in(data)}
    live = dict([entry_record(txn_id, host.shard.entries[txn_id]) for txn_id in host.shard.entries])
    if {key: value for key, value in newest.items() if value is not None} != live:
        raise Violation("CheckpointSuffices", f"{host.name} differs from a replay from its checkpoint")


def since_checkpoint(data: bytes, key: bytes) -> bytes | None:
    """Return the batches of a coordinator's log `data` that the coordinator would replay when it loads from its last
    checkpoint. Return None if there is no checkpoint."""
    if HEADER_NAME not in data:
        return None
    view, batches = memoryview(data), list(scan(data))
    for at, header in reversed(batches):
        if (found := checkpoint_in(view[at : at + header.size], header, key)) is not None:
            return data[next(at for at, header in batches if header.next_offset > found.start) :]
    return None


def whole(log: Log, disk: Disk) -> bytes | None:
    """All batches in a log's files; None if the files are incomplete."""
    if log.written != log.end or log.quarantined:
        return None
    files, end = parsed(log, disk), log.start
    for file in files:
        if file.damaged:
            return None
        if file.headers:
            end = file.headers[-1].next_offset
    return b"".join([file.data for file in files]) if end == log.end else None


def records_in(data: bytes) -> Iterator[tuple[Header, Record]]:
    """The records of undamaged batches, each with the header of its batch."""
    for at, header in scan(data):
        for record in unpacked(data[at : at + header.size]) or ():
            yield header, record
