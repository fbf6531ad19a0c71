"""This module reads one replica of a partition as the variables of the specification PartitionReplication.

    phase        "up" while the node has a role in the partition; "damaged" while its log is quarantined
    seen, pend   a `Leader`'s epochs and ISR, and the ISR that it has requested; a follower's epoch and leader
    start, pos   `Leader.epoch_start_offset`; the `Progress` of each follower
    hw           `Leader.high_watermark`; for a follower, the leader's high watermark as far as the follower has the
                 records (`Follower.high_watermark` catches up as soon as they are written)
    log          the appended batches; in its own epoch a leader counts only the written ones, because no follower gets
                 the others, and a full disk undoes them; it includes the removed batches (`removed.py`)
    disk         how much of the log is durable, or written if the topic's durability requires no more

The specification counts batches, where a node counts offsets.

Invariant: the mapping only reads a node and the batches of its `Append` effects, never its labels.
"""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import lru_cache
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.core.log.config import Durability
from odradek.core.log.partition.log import Log
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.refinement.copies import Batches, Copy, alike
from odradek.sim.checkers.refinement.labelled import View
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.world.disk import Disk
from odradek.specs.tla.values import Fn, Value

NO_LEADER: Final = -1
NO_ROLE: Final[Value] = Fn({"leader": NO_LEADER, "epoch": 0, "isr": frozenset(), "pepoch": 0})
"""What a replica without a role knows of its partition."""

Replica = Leader | Follower


class ReplicaState(NamedTuple):
    """The observed state of a replica after a step. Its positions are numbers of batches."""

    phase: str = "booting"
    seen: Value = NO_ROLE
    broker_epoch: int = 0
    batches: Sequence[Value] = ()
    """The appended batches. The list may grow later, and only the first `length` of them are the log."""
    length: int = 0
    durable: int = 0
    high_watermark: int = 0
    epoch_start: int = 0
    proposed_isr: frozenset[int] = frozenset()
    fetches: Mapping[int, tuple[int, int]] = MappingProxyType({})
    """For each follower of a leader: the position of its last fetch, and its broker epoch."""
    local_start_offset: int = 0
    """The offset, and not the number of batches, before which the records are not on the disk."""
    before_truncation: Sequence[Value] = ()
    """The log before a truncation that is not durable yet. A crash may bring it back."""

    def view(self, omitted: int, nodes: Sequence[int]) -> View:
        """Return this state as entries of the specification's variables, without the first `omitted` batches."""
        positions = [fetch_position(0, 0)] * len(nodes)
        for node, (end, broker_epoch) in self.fetches.items():
            positions[node - 1] = fetch_position(end - omitted, broker_epoch)
        return {
            "phase": self.phase,
            "seen": self.seen,
            "start": max(0, self.epoch_start - omitted),
            "pos": tuple(positions),
            "pend": self.proposed_isr,
            "hw": max(0, self.high_watermark - omitted),
            "log": tuple(self.batches[omitted : self.length]),
            "disk": max(0, self.durable - omitted),
        }


ABSENT: Final = ReplicaState()
"""The state of a node that has no replica of the partition."""


class DiskFault(Enum):
    """A fault by which a replica may have lost durable records while its node was down."""

    NONE = "none"
    WIPE = "the disk was replaced by an empty one"
    RESTORE = "the disk has returned from a snapshot"
    DAMAGE = "a silent fault may have affected the log"
    QUARANTINE = "after such a fault, the new process has quarantined the log"


class ObservedReplica:
    """One node's replica of a partition, across restarts: its last state, and what a crash may leave of its log."""

    def __init__(self) -> None:
        self.state = ABSENT
        self.copy = Copy()
        self.log: Log | None = None
        """The log of the current process, once it was observed."""
        self.crashes: list[bool] = []
        """For each end of a process since the replica was last observed: whether the power was cut."""
        self.disk_fault = DiskFault.NONE
        """What has happened to the disk since the replica was last observed."""
        self.truncated_logs: list[Sequence[Value]] = []
        """The log as it was before each truncation after which nothing is durable yet. A power cut may bring these
        records back: if the file grew and the new bytes were lost, the truncated bytes may appear in their place."""
        self.committed_prefixes: list[Sequence[Value]] = []
        """The batches that were below the high watermark at the end of each process, and before each truncation. A
        stored high watermark may cover no others."""
        self.emptied_at = 0
        """The offset at which the log began when it last had no files, because all its records were removed."""
        self.emptied_at_death = 0
        """`emptied_at` at the end of the last process."""
        self.leads = False
        self.partition_epoch = 0
        """The partition epoch in which the replica got its current role, according to its label."""
        self.last_fetch: tuple[int, ...] = ()
        """The last position that the replica has sent as a follower, according to its label."""
        self._fingerprint: list[object] = []

    def has_changed(self, replica: Replica) -> bool:
        """Return whether the replica differs from what it was at the last call."""
        log = replica.log
        fingerprint: list[object] = [
            log, log.start, log.quarantined, log.end, log.generation, log.written, log.durable, log.steady,
            log.cleaned, replica.high_watermark, replica.epoch, replica.context.epoch,
        ]  # fmt: skip
        if isinstance(replica, Follower):
            fingerprint.append(replica.leader_high_watermark)
        else:
            fingerprint += replica.partition_epoch, replica.isr
            if replica.followers is not None:
                fingerprint.append(replica.followers.proposed_isr)
                for progress in replica.followers.by_node.values():
                    fingerprint += progress.node, progress.end, progress.broker_epoch
        has_changed = fingerprint != self._fingerprint
        self._fingerprint = fingerprint
        return has_changed

    def read(
        self, node: Node, replica: Replica, disk: Disk, appended: Sequence[Piece], removed: Batches
    ) -> ReplicaState:
        """Return the state of the replica after a step in which it has `appended` these batches."""
        log = self.log = replica.log
        self.leads = isinstance(replica, Leader)
        before = self.state
        if log.quarantined:
            self._remember_committed()
            return ReplicaState(
                phase="damaged",
                broker_epoch=node.broker.epoch,
                batches=before.batches,
                length=before.length,
                durable=before.durable,
                before_truncation=before.before_truncation,
            )
        if log.start and not log.segments:
            self.emptied_at = log.start
            self.copy.begins_at(log.start, removed)
        self.copy.look(log, disk, appended, removed)
        state = self._read_leader(node, replica) if isinstance(replica, Leader) else self._read_follower(node, replica)
        if before.length > state.length:
            self.truncated_logs.append(before.batches[: before.length])
            self._remember_committed()
        if self.truncated_logs and not self.crashes:
            synced = self.copy.batches.at(self.copy.disk)
            self.truncated_logs = [old for old in self.truncated_logs if alike([old, state.batches]) >= synced]
        if log.steady or not (before.before_truncation or before.length > state.length):
            return state
        return state._replace(before_truncation=before.before_truncation or before.batches[: before.length])

    def _read_leader(self, node: Node, leader: Leader) -> ReplicaState:
        batches = self.copy.batches
        length = batches.at(max(leader.log.written, leader.epoch_start_offset))
        followers = leader.followers
        fetched = [progress for progress in followers.by_node.values() if progress.end >= 0] if followers else []
        return ReplicaState(
            phase="up",
            seen=known_metadata(node.broker.config.node_id, leader.epoch, leader.isr, leader.partition_epoch),
            broker_epoch=node.broker.epoch,
            batches=batches.values,
            length=length,
            durable=min(self._durable(leader.log), length),
            high_watermark=batches.at(leader.high_watermark),
            epoch_start=batches.at(leader.epoch_start_offset),
            proposed_isr=frozenset(followers.proposed_isr if followers else ()),
            fetches={progress.node: (batches.at(progress.end), progress.broker_epoch) for progress in fetched},
            local_start_offset=leader.log.start,
        )

    def _read_follower(self, node: Node, follower: Follower) -> ReplicaState:
        batches, log = self.copy.batches, follower.log
        followed = node.broker.replicas.fetchers.by_partition.get(follower.partition)
        return ReplicaState(
            phase="up",
            seen=known_metadata(NO_LEADER if followed is None else followed[0], follower.epoch),
            broker_epoch=node.broker.epoch,
            batches=batches.values,
            length=len(batches.values),
            durable=self._durable(log),
            high_watermark=batches.at(max(follower.high_watermark, min(follower.leader_high_watermark, log.end))),
            local_start_offset=log.start,
        )

    def _durable(self, log: Log) -> int:
        return self.copy.batches.at(self.copy.disk if log.config.durability is Durability.SYNC else log.written)

    def _remember_committed(self) -> None:
        if self.state.high_watermark:
            self.committed_prefixes.append(self.state.batches[: self.state.high_watermark])

    def successor(self) -> ObservedReplica:
        """Return the empty replica that takes the place of this one when it is removed. The node's file of high
        watermarks outlives the log, and applies again if the partition moves back and has the same records."""
        self._remember_committed()
        successor = ObservedReplica()
        successor.committed_prefixes = list(self.committed_prefixes)
        return successor

    def process_ended(self, is_power_cut: bool) -> None:
        """Record the end of the process. The replica keeps its last state until the next process has read the files."""
        self._remember_committed()
        self.copy.dies(is_power_cut)
        self.emptied_at_death = self.emptied_at
        self.leads = False
        if self.state is not ABSENT:
            self.crashes.append(is_power_cut)
        self.log = None
        self._fingerprint = []

    def disk_replaced(self, fault: DiskFault) -> None:
        """Record that the disk was replaced by an empty one or by a snapshot, after the process has ended."""
        self.copy = Copy()
        self.truncated_logs = []
        self.emptied_at = self.emptied_at_death = 0
        self.disk_fault = fault


@lru_cache(maxsize=1024)
def fetch_position(end: int, broker_epoch: int) -> Value:
    """Return the specification's value for a follower's last fetch. Both numbers are 0 if it has not fetched."""
    return Fn({"end": max(0, end), "be": broker_epoch})


@lru_cache(maxsize=1024)
def known_metadata(leader: int, epoch: int, isr: tuple[int, ...] = (), partition_epoch: int = 0) -> Value:
    """Return the specification's value for the controller's state of a partition, or for what a replica knows of it."""
    return Fn({"leader": leader, "epoch": epoch, "isr": frozenset(isr), "pepoch": partition_epoch})


def end_offset(batch: Value) -> int:
    """Return the offset after a batch of the specification, whose id begins with its range of offsets."""
    return int(batch["id"].partition(" ")[0].partition("-")[2])


def batches_below(log: Sequence[Value], offset: int) -> int:
    """Return how many batches of a log lie entirely below an offset."""
    if not log or end_offset(log[-1]) <= offset:
        return len(log)
    return bisect_right(log, offset, key=end_offset)
