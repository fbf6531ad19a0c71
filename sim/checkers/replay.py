"""Checks that replaying a coordinator's log gives its live state.

Knows: how to read records from files, and how the image and a group shard apply them.  Does not know: requests.
Invariant: it checks only when all appends are written and no decision is in flight, so both sides have the same
records.
"""

from functools import lru_cache

from odradek.core.coordinator.groups.ledger import GroupLedger
from odradek.core.coordinator.groups.room import Room
from odradek.core.log.log import Log
from odradek.core.metadata import snapshots
from odradek.core.node import Node
from odradek.core.quorum.image import Image
from odradek.core.quorum.records import decode
from odradek.core.records.batch import Header, scan
from odradek.core.records.build import Record
from odradek.sim.clients.txn_words import ABORT_KEY
from odradek.sim.disk import Disk
from odradek.sim.unpacked import unpacked
from odradek.sim.world import Violation

decoded = lru_cache(maxsize=4096)(decode)
"""Each replay reads the same metadata records again."""


def records_of(log: Log, disk: Disk) -> list[tuple[Header, Record]] | None:
    """All records in a log's files, each with the header of its batch; None if the files are incomplete."""
    found: list[tuple[Header, Record]] = []
    end = log.start
    for segment in log.segments:
        file = disk.files.get(segment.file)
        data = bytes(file.cache or b"") if file is not None else b""
        for at, header in scan(data):
            records = unpacked(data[at : at + header.size])
            if records is None:
                return None
            found += [(header, record) for record in records]
            end = header.next_offset
    return found if end == log.end else None


def snapshot_of(node: Node, disk: Disk) -> tuple[Image, int]:
    """What the newest metadata snapshot says, and where it ends; an empty image where there is none."""
    image, latest = Image(node.broker.cluster_id), node.broker.metadata.snapshots.latest
    if latest is None:
        return image, 0
    for record in snapshots.decode(bytes(disk.files[snapshots.file_of(latest)].cache or b""))[1].records:
        image.apply(record)
    return image, latest.end


def check_replay(node: Node, disk: Disk) -> int:
    """Compare the machines that can be compared now; returns how many."""
    compared = 0
    metadata = node.broker.metadata
    log = metadata.log
    if metadata.applied == log.end == log.written and not log.quarantined:
        found = records_of(log, disk)
        if found is not None:
            image, begins = snapshot_of(node, disk)
            for header, record in found:
                if record.value is not None and not header.is_control and record.offset >= begins:
                    image.apply(decoded(record.value))
            if image != metadata.image:
                raise Violation("StateEqualsReplay", "the metadata image differs from a replay of its log")
            compared += 1
    for host in node.broker.coordinator.hosts.values():
        log = host.leader.log
        if host.loading or log.written != log.end or log.quarantined:
            continue
        found = records_of(log, disk)
        if found is None:
            continue
        ledger = GroupLedger(node.limits.foreign_records_per_shard, Room(1 << 60))
        for header, record in found:
            assert record.key is not None
            if header.is_control:
                ledger.end_txn(header.producer_id, record.key != ABORT_KEY)
            else:
                ledger.apply(record.key, record.value, header.producer_id)
        live = host.shard.ledger
        same = (ledger.metadata, ledger.offsets, ledger.pending) == (live.metadata, live.offsets, live.pending)
        if log.start == 0 and not same:
            raise Violation("StateEqualsReplay", f"shard {host.shard.partition} differs from a replay of its log")
        compared += 1
    return compared
