"""This module maps the log of a replica in a cluster to the specification LogStorage, as `logs.py` does, except:

    hw      the offset that the replica reports to the others as safely stored, `Log.acked_end`. PartitionReplication
            judges the real high watermark, and whether a truncation may take back such a promise.
    acked   at a crash, all that was promised

The specification has no action for some changes of a replica's log: it is emptied, or truncated below its start, or
its log start offset moves beyond the synced records. The comparison then pauses. When no write is in flight any more,
it takes the state of the files as its new initial state.

Invariant: a pause is counted as time that was not compared.
"""

from collections.abc import Callable
from itertools import pairwise

from odradek.core import events as ev
from odradek.core.log.config import Durability
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.logs import LogLeader, LogWalk, held, module
from odradek.sim.checkers.refinement.stages import Piece, Stages
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world.host import Host


class ReplicaLogWalk(LogWalk):
    """This class checks one log of a node in a cluster, in both roles and across restarts."""

    def __init__(self, name: str, title: str, count: Callable[[str], None], damage: Damage) -> None:
        super().__init__(name, title, count)
        self._damage = damage
        self._log: Log | None = None
        self._first_segment: Segment | None = None
        """The log's first segment after the last step. A log that is emptied gets another one."""
        self._may_have_old_files = False
        """Whether a crash may bring back a segment that a follower has cut off. The node does not record when such a
        removal is durable."""

    def replica_stepped(
        self, host: Host, log: Log, leader: LogLeader | None, event: ev.Event, new: list[Piece], removed: list[int]
    ) -> None:
        """Check a step that may have changed the log. It has appended the batches `new`, and removed the segment files
        with the base offsets `removed`."""
        node = host.node
        assert node is not None
        if self.walk is not None and not self._is_described(self.walk, host, log, new):
            self.walk = None
        if self.walk is None:
            self._begin_at_files(host, log, leader)
        else:
            if self.deaths:
                if log.end <= self.walk["cutting"]:  # The journal had the truncation, and recovery has completed it.
                    self.walk.take([("CutFiles", ())], {})
                self.recovered(log, host.disk, node.life.clean, new, damaged=False)
                self.walk.set_variables({"acked": frozenset()})
                self._may_have_old_files = False
            if log.generation != self.generation:
                self._may_have_old_files = True
                self.walk.set_variables({"hw": min(self.walk["hw"], new[0].base if new else log.end)})
            self.stepped(node, log, leader, event, new, removed)
        self._log = log
        self._first_segment = log.segments[0] if log.segments else None

    def _is_described(self, walk: Walk, host: Host, log: Log, new: list[Piece]) -> bool:
        """Return whether the specification has actions for what has happened to the log since the last step."""
        end = new[0].base if new else log.end
        if log.quarantined or self.sync != (log.config.durability is Durability.SYNC):
            return False
        if self.deaths:
            if self._damage.affects(host, self.name) or (any(self.deaths) and not self.sync):
                return False
            if self.name == METADATA_LOG and log.start > walk["start"]:
                return False  # The start has installed a snapshot that the former process had only stored.
            if walk["ioFailed"] and walk["cutting"] != -1:
                return False
            known = walk["cache"].union(walk["mem"])
            found = held(log, host.disk, self.floor, end) if self._may_have_old_files else ()
            return all(item.batch in known for item in found)
        if log is not self._log or log.start > max(walk["start"], log.acked_end):
            return False
        if log.generation == self.generation:
            return log.start >= walk["start"] or bool(self.floor)
        is_emptied = not log.segments or log.segments[0] is not self._first_segment
        return not is_emptied and end > walk["start"] and walk["cutting"] == -1

    def _begin_at_files(self, host: Host, log: Log, leader: LogLeader | None) -> None:
        """Begin the walk with the batches in the log's files, if the log is at rest on a sound disk."""
        self.deaths = []
        is_settled = log.written == log.end and log.durable_start == log.start and not log.undone_removals
        has_durable_start = log.durable > log.start or not log.end
        if not (is_settled and has_durable_start and log.steady) or log.quarantined or log.closed:
            return
        if self._damage.affects(host, self.name):
            return
        pieces = held(log, host.disk, 0, log.end)
        if any(first.next != second.base for first, second in pairwise(pieces)):
            return  # A power cut has taken records below the log's start.
        self.sync = log.config.durability is Durability.SYNC
        self.generation = log.generation
        self.floor = 0
        self.stages = Stages(pieces)
        self.stages.move(self._marks(log))
        self._may_have_old_files = self._log is not None
        spec = module(self.sync)
        variables = self._observed(log, leader) | {"hw": log.acked_end, "diskStart": log.start}
        self.walk = Walk(spec, self.title, spec.state(spec.initial()[0], **variables), self.count)
        self.walk.take([], {})
        if log.end:
            self.count("spec logs begun again at their files")

    def _ack_actions(self, walk: Walk) -> list[Label]:
        promised = frozenset([batch for batch in walk["mem"] if batch["next"] <= walk["hw"]])
        return [("Ack", (promised,))] if promised and walk["phase"] in ("up", "closing") else []

    def _copied(self, leader: LogLeader | None, new: list[Piece]) -> list[Piece]:
        return [item for item in new if leader is None or item.header.leader_epoch < leader.epoch]

    def _promised(self, log: Log, leader: LogLeader | None) -> int:
        return log.acked_end

    def _observed(self, log: Log, leader: LogLeader | None) -> Seen:
        seen = super()._observed(log, leader)
        seen.pop("hw", None)
        if log.cutting:  # The files keep the truncated batches until the journal has the truncation.
            del seen["cache"], seen["disk"]
        return seen
