"""This module maps one replica of a partition to the variables of the specification PartitionReplication.

    phase        "up" while the node has a role in the partition; "damaged" while its log is quarantined
    seen, pend   a `Leader`'s epochs and ISR, and the ISR that it has requested; a follower's epoch and leader
    start, pos   `Leader.epoch_start_offset`; the `Progress` of each follower
    hw           `Leader.high_watermark`; for a follower, the leader's high watermark as far as the follower has the
                 records (`Follower.high_watermark` catches up as soon as they are written)
    log          the appended batches; in its own epoch a leader counts only the written ones, because no follower gets
                 the others, and a full disk undoes them; a tiered log begins with the uploaded batches that it lacks
    disk         how much of the log is durable, or written if the topic's durability requires no more
    reg          the epoch of the node's own registration

Invariant: the mapping only reads a node and the batches of its `Append` effects. A mapped state is never changed.
"""

from collections.abc import Sequence
from copy import copy
from enum import Enum
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.core.log.config import Durability
from odradek.core.log.log import Log
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import made
from odradek.sim.checkers.refinement.copies import Batches, Copy, alike
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.world.disk import Disk
from odradek.sim.world.socket import Sent
from odradek.specs.tla.values import Fn, Value

NO_ONE: Final = -1
NO_REQUEST: Final = ()
NOTHING: Final[Value] = Fn({"leader": NO_ONE, "epoch": 0, "isr": frozenset(), "pepoch": 0})
UNHEARD: Final[Value] = Fn({"end": 0, "be": 0})
"""The position of a follower that has not fetched."""

Replica = Leader | Follower


class Part(NamedTuple):
    """One replica's own value of each variable of the specification PartitionReplication."""

    phase: Value
    seen: Value
    start: Value
    pos: Value
    pend: Value
    hw: Value
    log: Value
    disk: Value
    reg: Value


class Shown:
    """This is the observed state of a replica after a step. Positions are numbers of batches."""

    __slots__ = (
        "_part",
        "batches",
        "durable",
        "ends",
        "epoch",
        "high_watermark",
        "length",
        "local_start",
        "pend",
        "phase",
        "seen",
        "start",
        "uncut",
    )

    def __init__(self) -> None:
        self.phase = "booting"
        self.seen = NOTHING
        self.pend: Value = frozenset()
        self.start = self.high_watermark = self.durable = self.length = 0
        self.ends: dict[int, tuple[int, int]] = {}
        """For each follower of a leader: the position of its last fetch, and its broker epoch."""
        self.batches: list[Value] = []
        """The appended batches. The list may grow later. Only the first `length` batches are the visible log."""
        self.uncut: list[Value] = []
        """The log before a truncation that is not durable yet: a crash may bring it back."""
        self.local_start = 0
        """The offset (not a number of batches) before which the records are only in the bucket."""
        self.epoch = 0
        self._part: tuple[int, Part] | None = None

    def part(self, first: int, nodes: Sequence[int]) -> Part:
        """Returns this state as values of the specification for the nodes 1..n, with the first `first` batches left
        out."""
        if self._part is None or self._part[0] != first:
            pos = [UNHEARD] * len(nodes)
            for node, (end, epoch) in self.ends.items():
                pos[node - 1] = position(end - first, epoch)
            start = self.start - first if self.start > first else 0
            high_watermark = self.high_watermark - first if self.high_watermark > first else 0
            durable = self.durable - first if self.durable > first else 0
            log = tuple(self.batches[first : self.length])
            part = made(
                Part, (self.phase, self.seen, start, tuple(pos), self.pend, high_watermark, log, durable, self.epoch)
            )
            self._part = first, part
        return self._part[1]

    def still(self, before: "Shown", high_watermark: int) -> "Shown":
        """Return a state with this log and the given high watermark, in the role that the replica had in `before`."""
        shown = copy(before)
        shown.batches, shown.length, shown.durable, shown.uncut = self.batches, self.length, self.durable, self.uncut
        shown.high_watermark, shown._part = high_watermark, None
        return shown

    def following(self, leader: int, epoch: int) -> "Shown":
        """Return a state with this log, in the role of a follower of `leader` in `epoch`."""
        shown = copy(self)
        shown.seen, shown.pend, shown.start, shown.ends, shown._part = seen(leader, epoch), frozenset(), 0, {}, None
        return shown

    def damaged(self, broker_epoch: int) -> "Shown":
        """Return this state after the log was quarantined: the replica keeps its batches, and has no role."""
        shown = Shown()
        shown.phase, shown.epoch = "damaged", broker_epoch
        shown.batches, shown.length, shown.durable, shown.uncut = self.batches, self.length, self.durable, self.uncut
        return shown

    def dead(self) -> "Shown":
        """Returns this state after the end of the process. The high watermark is 0, because no client can read
        there."""
        shown = copy(self)
        shown.high_watermark, shown._part = 0, None
        return shown


ABSENT: Final = Shown()


class Loss(Enum):
    """A fault of a disk by which a replica may have lost durable records while it was down."""

    NONE = "none"
    WIPE = "the disk was replaced"
    DAMAGE = "a silent fault may have affected the log"
    QUARANTINE = "the new process has quarantined the log"


class Role:
    """This class maps one node's replica of a partition, across restarts."""

    __slots__ = (
        "_fingerprint",
        "_own",
        "cut_by",
        "deaths",
        "emptied_at",
        "kept",
        "known",
        "log",
        "loss",
        "shown",
        "stale",
    )

    def __init__(self) -> None:
        self.log = Copy()
        self.shown = ABSENT
        self.deaths: list[bool] = []
        """For each end of a process since the replica was last mapped: whether power was cut."""
        self.loss = Loss.NONE
        """What has happened to the disk since the replica was last mapped."""
        self.cut_by: Sent | None = None
        """The sender of the response that makes a follower truncate its log, while the follower is still looking for
        the position."""
        self.stale: list[list[Value]] = []
        """The log as it was before each truncation after which nothing is durable yet. A power cut may bring these
        records back: if the file grew and the new bytes were lost, the truncated bytes may appear in their place."""
        self.known: list[list[Value]] = []
        """The batches that were below the high watermark at the end of each process, and before each truncation. A
        stored high watermark may cover no others."""
        self.kept: Log | None = None
        """The log of this process, once it was read."""
        self.emptied_at = 0
        """The offset at which the log began when it last had no files, because all its records were in the bucket."""
        self._fingerprint: object = None
        self._own: object = None

    def has_changed(self, replica: Replica) -> bool:
        """Whether the replica differs from what it was at the last call."""
        log = replica.log
        fingerprint: tuple[object, ...] = (
            log, log.start, log.quarantined, log.end, log.generation, log.written, log.durable, log.steady,
            replica.high_watermark, replica.epoch,
        )  # fmt: skip
        if isinstance(replica, Follower):
            own: list[object] = [replica.leader_high_watermark, replica.cut_to]
        elif replica.followers is None:
            own = [replica.partition_epoch, replica.isr, ()]
        else:
            own = [replica.partition_epoch, replica.isr, replica.followers.proposed_isr]
            for progress in replica.followers.by_node.values():
                if progress.end >= 0:
                    own += progress.node, progress.end, progress.broker_epoch
        if fingerprint == self._fingerprint and own == self._own:
            return False
        self._fingerprint, self._own = fingerprint, own
        return True

    def look(self, node: Node, replica: Replica, disk: Disk, new: Sequence[Piece], uploaded: Batches) -> None:
        """Map a replica that has changed to the variables of the specification."""
        log = replica.log
        self.kept = log
        if log.quarantined:
            self._keep_known()
            self.shown = self.shown.damaged(node.broker.epoch)
            return
        if log.start and not log.segments:
            self.emptied_at = log.start
            self.log.begins_at(log.start, uploaded)
        self.log.look(log, disk, new, uploaded)
        at = self.log.batches.at
        shown = Shown()
        shown.phase = "up"
        shown.local_start = log.start
        shown.epoch = node.broker.epoch
        shown.batches = self.log.batches.values
        if isinstance(replica, Leader):
            shown.seen = seen(node.broker.config.node_id, replica.epoch, replica.isr, replica.partition_epoch)
            shown.start = at(replica.epoch_start_offset)
            if replica.followers is not None:
                shown.pend = frozenset(replica.followers.proposed_isr)
                for progress in replica.followers.by_node.values():
                    if progress.end >= 0:
                        shown.ends[progress.node] = at(progress.end), progress.broker_epoch
            shown.high_watermark = at(replica.high_watermark)
            shown.length = at(max(log.written, replica.epoch_start_offset))
        else:
            known = node.broker.replicas.following.by_partition.get(replica.partition)
            shown.seen = seen(known[0] if known is not None else NO_ONE, replica.epoch)
            shown.high_watermark = at(max(replica.high_watermark, min(replica.leader_high_watermark, log.end)))
            shown.length = len(shown.batches)
        durable = self.log.disk if log.config.durability is Durability.SYNC else log.written
        shown.durable = min(at(durable), shown.length)
        if not log.steady:
            was = self.shown
            shown.uncut = was.uncut or (was.batches[: was.length] if was.length > shown.length else [])
        self._keep_stale(shown)
        self.shown = shown

    def _keep_stale(self, now: Shown) -> None:
        was = self.shown
        if was.length > now.length:
            self.stale.append(was.batches[: was.length])
            self._keep_known()
        if self.stale and not self.deaths:
            durable = self.log.batches.at(self.log.disk)
            self.stale = [old_log for old_log in self.stale if alike([old_log, now.batches]) >= durable]

    def _keep_known(self) -> None:
        if self.shown.high_watermark:
            self.known.append(self.shown.batches[: self.shown.high_watermark])

    def before_removal(self) -> Shown:
        """Return the replica's final state, in the step in which its node removed it. Within that step it may still
        have flushed its log and fetched from the new end, so the durable position is updated."""
        log, shown = self.kept, copy(self.shown)
        if log is not None and log.steady:
            end = log.durable if log.config.durability is Durability.SYNC else log.written
            shown.durable, shown._part = max(shown.durable, min(self.log.batches.at(end), shown.length)), None
        return shown

    def dies(self, power: bool) -> None:
        """Record that the process has ended. The replica keeps its last state until the next process has read the
        files."""
        self._keep_known()
        self.log.dies(power)
        if self.shown is not ABSENT:
            self.deaths.append(power)
        self._fingerprint = self.cut_by = self.kept = None

    def wiped(self) -> None:
        """Record that the disk was replaced. `dies` was called before."""
        self.log = Copy()
        self.stale = []
        self.emptied_at = 0
        self.loss = Loss.WIPE


@lru_cache(maxsize=1024)
def position(end: int, broker_epoch: int) -> Value:
    """Return the specification's value for the position of a follower's last fetch."""
    return Fn({"end": max(0, end), "be": broker_epoch})


@lru_cache(maxsize=1024)
def seen(leader: int, epoch: int, isr: tuple[int, ...] = (), partition_epoch: int = 0) -> Value:
    """Returns what a replica knows of the controller's state of the partition."""
    return Fn({"leader": leader, "epoch": epoch, "isr": frozenset(isr), "pepoch": partition_epoch})
