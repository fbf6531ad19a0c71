"""This module records what was in the log of each leader, to decide whether two records were ever in the same log.

When a partition loses committed records, its log continues from an earlier offset, or with the uncommitted records of
a deposed leader. Clients may then see one value at two offsets, or a later value at a lower offset. That is permitted
only if the two records were never in the same log. Followers copy their leader, so two records share a log only if the
leader that appended the one with the higher offset had the other.

Invariant: the evidence is the bytes on a leader's disk at its election, and the bytes that it appends.
"""

from collections import defaultdict
from collections.abc import Callable

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.files.tokens import Appended
from odradek.core.replica.leader import Leader
from odradek.core.types import Instant
from odradek.sim.checkers.account.evidence import Evidence, Partition
from odradek.sim.checkers.account.stored import Records, StoredRecord, intact, records_in
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world.host import Host


@attrs.define(kw_only=True)
class LeaderLog:
    """This is the log of one process while it leads a partition in one leader epoch."""

    elected_at: Instant
    end_at_election: int
    """The log end offset at the election."""
    inherited: Records
    """The records before `end_at_election` that were intact on the leader's disk at the election."""
    destroyed: Records = frozenset()
    """The records of which faults had destroyed this node's copy before the election, and every other copy too."""
    appended: dict[StoredRecord, Instant] = attrs.field(factory=dict)
    """The records that this leader has appended, each with the time."""

    def lacks(self, record: StoredRecord, written_at: Instant) -> bool:
        """Return whether this log certainly never had a record that a leader first appended at the time `written_at`.

        Absence from the disk is not enough, because the record may be compacted, or only in tiered storage.
        """
        if record in self.appended or record in self.inherited:
            return False
        if written_at > self.elected_at or record.offset >= self.end_at_election or record in self.destroyed:
            return True
        return any(other.offset == record.offset for other in self.inherited)


class LeaderLogs:
    """This class follows the leaders of the partitions of `evidence`.

    The simulator calls `began` when a node's process starts, `stepped` after each of its steps, and `dies` before it
    ends. It must call the same methods of `evidence` first.
    """

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.by_partition: defaultdict[NamedPartition, list[LeaderLog]] = defaultdict(list)
        self.on_election: Callable[[Partition, LeaderLog], None] = lambda partition, log: None
        """This is called when a replica begins to lead, unless another has led in a later epoch already."""
        self._by_node: dict[str, dict[tuple[NamedPartition, int], LeaderLog]] = {}
        """The logs of each node's current process, by partition and leader epoch."""

    def began(self, host: Host) -> None:
        self._by_node[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Record the elections and the appends of the replicas that this step has changed."""
        for replica in self.evidence.marks[host.name].changes.replicas:
            partition = self.evidence.by_log.get(replica.log.name)
            if partition is None or type(replica) is not Leader or replica.log.quarantined:
                continue
            log = self._by_node[host.name].get((partition.name, replica.epoch))
            if log is None:
                log = self._elected(host, partition, replica)
            for effect in effects:
                if type(effect) is ef.Append and type(effect.then) is Appended and effect.then.name == partition.log:
                    for record in records_in(b"".join(effect.chunks)):
                        log.appended.setdefault(record, host.world.now)

    def _elected(self, host: Host, partition: Partition, leader: Leader) -> LeaderLog:
        end = leader.log.end
        inherited = frozenset(record for record in intact(host.disk, partition.log) if record.offset < end)
        log = LeaderLog(elected_at=host.world.now, end_at_election=end, inherited=inherited)
        if struck := partition.copies.destroyed[host.name].keys() & partition.copies.explained.keys():
            log.destroyed = frozenset(struck) - self.evidence.remaining(partition)
        self._by_node[host.name][partition.name, leader.epoch] = log
        self.by_partition[partition.name].append(log)
        if leader.epoch == partition.leader_epoch:
            self.on_election(partition, log)
        return log

    def appended(self, name: NamedPartition) -> set[StoredRecord]:
        """Return the records that any leader has appended to a partition."""
        return {record for log in self.by_partition[name] for record in log.appended}

    def never_shared_a_log(self, name: NamedPartition, first: StoredRecord, second: StoredRecord) -> bool:
        """Return whether it is certain that no log had both records. Both must be among those of `appended`."""
        lower, higher = sorted((first, second), key=lambda record: record.offset)
        logs = self.by_partition[name]
        assert any(higher in log.appended for log in logs), higher
        written_at = min(log.appended[lower] for log in logs if lower in log.appended)
        return all(log.lacks(lower, written_at) for log in logs if higher in log.appended)
