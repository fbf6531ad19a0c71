"""This checker compares the gate (`core/log/partition/gate.py`) with the truth of the world.

It sees when a node removes records from the start of a log, empties a log, or discards one that has moved away. The
effects of that step have not reached the disk yet, so the segments still show which records they were. It then looks
at the bytes of all other disks and of the bucket. The trash does not count as a copy, because it expires.

Invariant (LastCopyKept): a node removes a committed record only if a decision allows that, or if another intact copy
exists where this node could have found it. A fault that has destroyed the other copy is an excuse; a gap is none.
"""

from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import local_range
from odradek.core.log.store import partition_of
from odradek.core.records import thin
from odradek.core.records.batch import scan
from odradek.core.types import MS, Offset
from odradek.sim.checkers.account import stored
from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.account.evidence import Partition
from odradek.sim.checkers.account.stored import StoredRecord
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "LastCopyKept"
CHECKED: Final = "removed records that have another copy"

UNNOTICED_MS: Final = 10_000
"""For this long after a fault has destroyed a copy, a node may still rely on the report of that copy."""


class Extent(NamedTuple):
    """The offsets that a log had after a step."""

    log: Log
    start: Offset
    end: Offset


class LastCopies:
    """This `Watcher` follows the start of each log of the account's partitions."""

    def __init__(self, account: Account) -> None:
        self._account = account
        self._evidence = account.evidence
        self._extents: dict[str, dict[str, Extent]] = {}
        """By machine and by the name of the log, for the machine's latest process."""
        self._log_counts: dict[str, int] = {}
        """By machine, the number of its open logs after its last step."""

    def began(self, host: Host) -> None:
        self._extents[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        changes, extents, logs = self._evidence.marks[host.name].changes, self._extents[host.name], host.node.store.logs
        if changes.node_changed or len(logs) != self._log_counts.get(host.name):
            self._log_counts[host.name] = len(logs)
            for name in [name for name, extent in extents.items() if logs.get(name) is not extent.log]:
                removed, key = extents.pop(name), partition_of(name)
                if key is not None and self._evidence.image.partition(key) is not None:
                    self._check(host, name, range(removed.start, removed.end))
        for replica in changes.replicas:
            log = replica.log
            if log.name not in self._evidence.by_log:
                continue
            before, after = extents.get(log.name), Extent(log, *local_range(log))
            extents[log.name] = after
            if before is not None and not log.quarantined:
                is_emptied = after.start == after.end and not log.segments and replica.failure is None
                end = before.end if is_emptied else min(before.end, after.start)
                self._check(host, log.name, range(before.start, end), applies_retention=not log.config.tiered)

    def _check(self, host: Host, log: str, removed: range, applies_retention: bool = False) -> None:
        """Check the committed records at these offsets, which a node removes in this step. As in Kafka, each replica
        `applies_retention` to a log that is not tiered by itself, also while the partition has no leader."""
        partition = self._evidence.by_log[log]
        removed = range(max(removed.start, partition.deletions.start), removed.stop)
        if not removed or partition.forgotten or partition.is_given_up:
            return
        had = stored.intact(host.disk, log) & self._account.entries[partition.name].committed
        last = {record for record in had if record.offset in removed and record not in partition.kept_local}
        if applies_retention:
            last = {record for record in last if not partition.deletions.is_past_retention(record, host.now.wall)}
        checked = len(last)
        for other in self._evidence.hosts.values():
            if last and other is not host:
                last -= stored.intact(other.disk, log) | stored.damaged(other.disk, log)
                last -= partition.unsynced.get(other.name, {}).keys()
        for data in _uploads(host, log) if last else []:
            last -= stored.records_in(data)
        host.world.count(CHECKED, checked - len(last))
        for record in sorted(last, key=lambda record: record.offset):
            is_deleted = partition.deletions.rule_for(record, 0, is_at_risk=True)
            if not is_deleted and not self._is_lost(host, partition, record):
                topic, index = partition.name
                raise Violation(RULE, f"{host.name} removes the last copy of offset {record.offset} of {topic}-{index}")

    def _is_lost(self, host: Host, partition: Partition, record: StoredRecord) -> bool:
        """Return whether faults or an operator have taken the record from the other replicas, in a way that this node
        need not notice."""
        causes = [lost.cause for lost in partition.copies.destructions(record) if lost.cause.node != host.name]
        others = [other for other in self._evidence.hosts.values() if other is not host]
        with_gap = {other.name for other in others if _has_gap(_segments(other, partition.log), record.offset)}
        if not with_gap and not _has_gap(_uploads(host, partition.log), record.offset):
            return bool(causes) or record in partition.copies.explained
        unnoticed_since = host.world.now - UNNOTICED_MS * MS
        return any(
            cause.at > unnoticed_since and cause.node not in with_gap and record not in partition.repaired[cause.node]
            for cause in causes
        )


def _segments(host: Host, log: str) -> list[bytes]:
    return [bytes(file.cache or b"") for _, file in stored.segments(host.disk, log)]


def _uploads(host: Host, log: str) -> list[bytes]:
    """Return the uploaded batches of a log that are in the bucket which this machine uses."""
    bucket = host.bucket
    if bucket is None:
        return []
    hidden = set() if bucket.misconfigured == host.name else bucket.misplaced
    names = [name for name in bucket.objects if f"/{log}-" in name and name.endswith(".log")]
    return [bucket.objects[name] for name in names if name not in hidden]


def _has_gap(contents: list[bytes], offset: Offset) -> bool:
    """Return whether one of these files has a repair's gap at this offset."""
    headers = (header for data in contents for _, header in scan(data))
    return any(thin.is_gap(header) and header.base_offset <= offset < header.next_offset for header in headers)
