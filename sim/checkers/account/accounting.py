"""This checker accounts for every record that was acknowledged for the topics of an `Evidence`.

It reads the Produce, Fetch and DeleteRecords traffic of all clients, so a new workload is covered without more code.

Invariant (AckedSurvives): at the end of a run, each such record is read back at its offset, was deleted by a rule
(`deletions`), or was lost through faults that struck its own copies (`copies`).
"""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any, Final

from odradek.core.records.batch import parse
from odradek.core.wire.erasure import EraseRecordsRequest
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.offsets import DeleteRecordsRequest
from odradek.core.wire.produce import PartitionProduceResponse, ProduceRequest
from odradek.core.wire.tiers import KEEP_LOCAL
from odradek.core.wire.trash import EmptyTrashRequest
from odradek.sim.checkers.account.copies import Cause
from odradek.sim.checkers.account.evidence import Evidence, Partition
from odradek.sim.checkers.account.limits import limit_met
from odradek.sim.checkers.account.stored import StoredRecord, intact, records_in
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation
from odradek.sim.world.known_limits import KnownLimit

ACCOUNT: Final = "account: "
"""The prefix of a run's counters of records. The rest of such a name says what became of the records."""
READ_BACK: Final = "read back"
UNCOMMITTED: Final = "lost before their commit with acks=1"
UNACCOUNTED: Final = "unaccounted for"
DESTROYED: Final = "lost records that are destroyed"
ABANDONED: Final = "lost records that are abandoned although a copy exists"
"""Each lost record also counts under this name or under `DESTROYED`."""


class Entries:
    """This class holds what clients have learned about the records of one partition."""

    def __init__(self) -> None:
        self.acknowledged: set[StoredRecord] = set()
        self.committed: set[StoredRecord] = set()
        """The records that were acknowledged with acks=all, or were served to a consumer."""
        self.epochs: dict[StoredRecord, int] = {}
        """For a record with acks=1, the epoch of the leader that acknowledged it, unless that was deposed already."""
        self.read_back: set[StoredRecord] = set()
        """The records that a client has fetched since the final reading began."""


class Account:
    """An account lists the acknowledged records of a run, and judges what became of them."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.entries = {name: Entries() for name in evidence.partitions}
        self._unaccounted: dict[KnownLimit | None, str] = {}
        """The description of the first record that is unaccounted for through each known limit, and under None that of
        the first other one."""
        self.may_be_cut: Callable[[NamedPartition, int], bool] = lambda partition, offset: True
        """Returns whether a change of leader may cut a record with acks=1 at this offset, before its commit."""
        self.is_final = False
        """Whether the final reading has begun, so that a fetched record counts as read back."""
        self.losses: Counter[str] = Counter()
        """The number of committed records that were lost, by a text that names their partition and the causes."""

    # Traffic -----------------------------------------------------------------------------------------------------

    def sent(self, request: Any) -> None:
        """Observe a client's request."""
        if type(request) is DeleteRecordsRequest:
            for partition, offset in self._deletions_in(request):
                partition.deletions.request(offset)
                partition.is_given_up |= offset == KEEP_LOCAL
        elif type(request) is EraseRecordsRequest:
            if erased_from := self.evidence.by_log.get(f"{bytes(request.topic_id).hex()}-{request.partition_index}"):
                erased_from.deletions.erased.update(span.first for span in request.ranges)
        elif type(request) is EmptyTrashRequest:
            for partition in filter(None, map(self.evidence.by_log.get, request.paths)):
                partition.is_given_up = True

    def _deletions_in(self, request: DeleteRecordsRequest) -> Iterator[tuple[Partition, int]]:
        for topic in request.topics:
            for part in topic.partitions:
                if partition := self.evidence.partitions.get((topic.name, part.partition_index)):
                    yield partition, part.offset

    def received(self, node: str, request: Any, response: Any, sent_at: int) -> None:
        """Observe a node's response to a request that a client sent at the time `sent_at`."""
        if type(request) is ProduceRequest:
            for topic, results in zip(request.topic_data, response.responses, strict=False):
                for part, result in zip(topic.partition_data, results.partition_responses, strict=False):
                    partition = self._partition(results.name, results.topic_id, result.index)
                    if (
                        partition is not None
                        and isinstance(part.records, bytes | bytearray | memoryview)
                        and result.error_code == 0
                    ):
                        leads = partition.leader == node and partition.led_since < sent_at
                        self._acknowledged(partition, bytes(part.records), result, request.acks, leads)
        elif type(request) is DeleteRecordsRequest:
            for partition, offset in self._deletions_in(request):
                partition.deletions.responded(offset)
        elif type(request) is FetchRequest:
            for fetched in response.responses:
                for data in fetched.partitions:
                    if data.records and (
                        partition := self._partition(fetched.topic, fetched.topic_id, data.partition_index)
                    ):
                        entries, records = self.entries[partition.name], records_in(bytes(data.records))
                        entries.committed |= records
                        if self.is_final:
                            entries.read_back |= records

    def _partition(self, topic: str, topic_id: bytes, index: int) -> Partition | None:
        return self.evidence.partitions.get((topic, index)) or self.evidence.by_log.get(f"{topic_id.hex()}-{index}")

    def _acknowledged(
        self, partition: Partition, batch: bytes, result: PartitionProduceResponse, acks: int, leads: bool
    ) -> None:
        entries, shift = self.entries[partition.name], result.base_offset - parse(batch).base_offset
        records = [record._replace(offset=record.offset + shift) for record in records_in(batch)]
        if partition.has_append_time:
            records = [record._replace(timestamp=result.log_append_time_ms) for record in records]
        entries.acknowledged.update(records)
        if acks == -1:
            entries.committed.update(records)
        elif leads:
            entries.epochs.update(dict.fromkeys(records, partition.leader_epoch))

    # The account -------------------------------------------------------------------------------------------------

    def unread(self, name: NamedPartition) -> list[StoredRecord]:
        """Return the acknowledged records of a partition that were not read back, in the order of their offsets."""
        entries = self.entries[name]
        return sorted(entries.acknowledged - entries.read_back, key=lambda record: (record.offset, repr(record)))

    def is_complete(self) -> bool:
        """Return whether every record is accounted for already."""
        partitions = self.evidence.partitions.values()
        return all(
            self._fate(partition, record)[0] != UNACCOUNTED
            for partition in partitions
            for record in self.unread(partition.name)
        )

    def close(self, unreadable: dict[NamedPartition, str]) -> None:
        """Count what became of each record. `unreadable` has the partitions that could not be read to their end,
        each with the last error."""
        for name, partition in self.evidence.partitions.items():
            self._close_partition(partition, unreadable.get(name, ""))

    def _close_partition(self, partition: Partition, error: str) -> None:
        world = self.evidence.world
        unread = self.unread(partition.name)
        world.count(ACCOUNT + READ_BACK, len(self.entries[partition.name].acknowledged) - len(unread))
        remaining = cache(partial(self.evidence.remaining, partition))
        for record in unread:
            fate, causes = self._fate(partition, record)
            if causes:
                world.count(ABANDONED if record in remaining() else DESTROYED)
                self.losses[f"{_label(partition)}: {', '.join(map(str, causes))}"] += 1
            world.count(ACCOUNT + fate)
            if fate == UNACCOUNTED and None not in self._unaccounted:
                limit = None if error else limit_met(self.evidence, partition, record)
                self._unaccounted.setdefault(limit, self._describe(partition, record, error))

    @property
    def failure(self) -> Violation | None:
        """The violation, if `close` has found a record that is unaccounted for. It names a known limit only if every
        such record has met one."""
        if not self._unaccounted:
            return None
        limit = None if None in self._unaccounted else next(iter(self._unaccounted))
        count = self.evidence.world.tallies[ACCOUNT + UNACCOUNTED]
        return Violation("AckedSurvives", f"{count} records {UNACCOUNTED}; {self._unaccounted[limit]}", limit)

    def check(self) -> None:
        """Raise `failure`, if there is one."""
        if failure := self.failure:
            raise failure

    def _fate(self, partition: Partition, record: StoredRecord) -> tuple[str, tuple[Cause, ...]]:
        """Return what became of a record that was not read back, and the faults that lost it."""
        if rule := partition.deletions.rule_for(
            record, self.evidence.wall_ms, self.evidence.risks.affect(partition.log, record.offset)
        ):
            return f"deleted by {rule}", ()
        entries = self.entries[partition.name]
        if record not in entries.committed:
            is_deposed = len(self.evidence.hosts) > 1 and entries.epochs.get(record) != partition.leader_epoch
            is_cut = is_deposed and self.may_be_cut(partition.name, record.offset)
            if is_cut or any(record in lost for lost in partition.unsynced.values()):
                return UNCOMMITTED, ()
        causes = (partition.forgotten,) if partition.forgotten else partition.copies.explained.get(record)
        if not causes and record in partition.kept_local:
            causes = (partition.kept_local[record],)
        if not causes or (partition.is_synced and not self.evidence.risks.are_accepted):
            return UNACCOUNTED, ()
        return f"lost by {causes[0].kind}", causes

    def _describe(self, partition: Partition, record: StoredRecord, error: str) -> str:
        holders = [name for name, host in self.evidence.hosts.items() if record in intact(host.disk, partition.log)]
        faults = [
            f"{lost.cause} (kept by {' '.join(lost.survivors) or 'no other'})"
            for lost in partition.copies.destructions(record)
        ]
        state = f"cannot be read ({error})" if error else "is missing"
        return (
            f"offset {record.offset} of {_label(partition)} {state}; disks with it: {' '.join(holders) or 'none'}; "
            f"faults that struck it: {', '.join(faults) or 'none'}"
        )


def _label(partition: Partition) -> str:
    topic, index = partition.name
    return f"{topic}-{index}"
