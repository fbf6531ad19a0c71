"""A hand-over moves the leadership of one partition to another replica without losing a record with acks=1.

An election protects only committed records. So before a change of leader that no failure forces, the leader acts:

1. It lets a successor get close while writes go on. In each *round*, the successor must reach the offset at which the
   log ended when the round began. After a short round, little is left to copy (as in Ongaro's thesis, §4.2.1).
2. It pauses: Produce requests are held until the successor has everything.
3. It requests the election of the successor, in an AlterPartition request.

A pause ends after `PAUSE_MS` in any case. The request may still be *open* then, which means that the controller may
accept it at any time. So the leader *defers acknowledgements*: it treats acks=1 as acks=all, until a later partition
epoch voids the request.

A leader that stops or is impaired must go even without such an election. It then *drains*: it defers acknowledgements,
and waits until the records that it has already acknowledged are committed. After that it is *released*: its broker may
go on to shut down or to give way, because no clean election can lose those records. If such a leader has taken no
records with acks=1 or acks=0, it skips steps 1 to 3, and drains at once. At its time limit a leader is released anyway,
and the hand-over is *forced*. `specs/HandOver.tla` specifies these rules.

Before its release, a leader waits for the replicas that could be elected next (see `safe_end`). Any other replica may
lack acknowledged records, so a released leader adds it to the ISR only when it has copied them. There is one exception:
a leader does not wait for a replica whose broker has stopped cleanly, because the whole cluster may be stopping. If
that replica is elected after the leader has gone, it may lack the last records with acks=1.

Invariant: unless a hand-over is reported as forced, the next leader that this one sees in the metadata has every record
that this one has acknowledged.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.facts import IsrProposed
from odradek.core.base.machine import Out
from odradek.core.base.notes import HAND_OVER_FORCED
from odradek.core.types import MS, Instant, NodeId, Now, Offset

if TYPE_CHECKING:
    from odradek.core.replica.leader import Leader

CLOSE_MS: Final = 1_000
"""A successor has nearly caught up (is *close*) if it has completed a round within this time."""
PAUSE_MS = 2_000
"""The longest pause of a leader."""
COMMIT_WAIT_MS: Final = 250
"""For this long a paused leader also waits for the rest of the ISR, so that no producer with acks=all must retry."""
DRAIN_MS: Final = 2_000
"""A leader that stops begins to drain this long before its time limit, even if it has not reached step 2."""
REPEAT_MS: Final = 1_000
"""The interval at which an open request is sent again."""
RETRY_MS: Final = 10_000
"""After a failed attempt, a reassignment is put off for this long."""
CHECK_MS_MIN: Final = 2
CHECK_MS_MAX: Final = 200
"""The bounds of the interval at which a hand-over looks at the progress of the followers."""

HAND_OVER: Final = "hand-over"
"""The subject of the labels for `specs/HandOver.tla`. Each label carries values, its *witnesses*. The first two are the
leader and its `early_acked_end`, the offset after its last record with acks=1 or acks=0."""

PUT_OFF: Final = "a change of leader is put off, because its successor is not ready"


class Cause(Enum):
    """Why a leader hands over. Of several causes, the one that is listed first counts."""

    STOP = "stop"
    IMPAIRMENT = "impairment"
    REQUEST = "request"
    """The controller has requested it: for balance, for an operator, or because it is about to depose this leader."""
    REASSIGNMENT = "reassignment"


URGENT_CAUSES: Final = (Cause.STOP, Cause.IMPAIRMENT)
"""For these causes, the leader itself forces a hand-over that fails. For the others it goes on leading."""


class HandOverGoal(NamedTuple):
    """What one cause demands of a hand-over."""

    successors: tuple[NodeId, ...]
    """The replicas that may take over once they are in the ISR, the best one first."""
    due: Instant | None
    """When the attempts end: an urgent hand-over is then forced, and any other is dropped until it is requested again.
    None if it is tried until it succeeds."""


class HandOverPhase(Enum):
    """The phases that the head of this module describes."""

    CATCHING_UP = "catching up"
    PAUSED = "paused"
    DRAINING = "draining"
    RELEASED = "released"


class HandOver:
    """The hand-over of one leader. It is checked by a timer, so that the path of a record pays nothing for it."""

    __slots__ = (
        "_is_put_off",
        "_refused",
        "_repeat_at",
        "_since",
        "_target",
        "goals",
        "held",
        "is_forced",
        "leader",
        "phase",
        "request",
    )

    def __init__(self, leader: Leader, now: Now, out: Out) -> None:
        self.leader = leader
        self.goals: dict[Cause, HandOverGoal] = {}
        self.phase = HandOverPhase.CATCHING_UP
        self.is_forced = False
        """Whether the leader's last release came at its time limit, and has reported records that may be lost."""
        self.request: IsrProposed | None = None
        """The request for an election, as long as the controller may still accept it."""
        self.held: list[Callable[[], None]] = []
        """For each connection with a held Produce request, the function that lets it go on."""
        self._since = now.mono
        """When the current round or phase began. It is in the future while a reassignment is put off."""
        self._target: Offset = leader.log.end
        """The offset that a successor must reach in this round or pause."""
        self._is_put_off = False
        """Whether the next round has yet to begin, after a failed attempt. `_target` is outdated then."""
        self._repeat_at: Instant = 0
        self._refused: set[NodeId] = set()
        """The successors that the controller has refused, for example because they are stopping too."""
        self._label(out, "Begin")

    @property
    def cause(self) -> Cause | None:
        """The cause that counts; None if none is left."""
        return next((cause for cause in Cause if cause in self.goals), None)

    def next_check(self, now: Instant) -> Instant:
        """Return when to call `check` again. The interval grows with the time that the current wait has taken."""
        due = now + min(max(CHECK_MS_MIN * MS, (now - self._since) // 4), CHECK_MS_MAX * MS)
        return min(due, self._since + PAUSE_MS * MS) if self.phase is HandOverPhase.PAUSED else max(due, self._since)

    def add_goal(self, cause: Cause, goal: HandOverGoal, now: Now, out: Out) -> None:
        """Add a cause. If it is urgent, a leader without records with acks=1 may be released at once."""
        self.goals[cause] = goal
        self._since = min(self._since, now.mono)
        if cause is Cause.REQUEST and self.request is not None:
            self._follow_request(self.request, now, out)
            # The controller both requests and refuses a hand-over with a new partition epoch. This one is a request.
            self._refused.clear()
        if cause in URGENT_CAUSES and not self.leader.early_acked_end:  # It has taken no record with acks=1 or acks=0.
            self.drain(cause, now, out)

    def check(self, now: Now, out: Out) -> None:
        """Take the next steps that the progress of the followers, the metadata and the time allow."""
        if self.request is not None:
            self._follow_request(self.request, now, out)
        if self._is_put_off and self._since <= now.mono:
            self._enter(HandOverPhase.CATCHING_UP, now, out)
        cause = self.cause
        is_draining = self.phase in (HandOverPhase.DRAINING, HandOverPhase.RELEASED)
        margin_ms = DRAIN_MS if cause is Cause.STOP else 0
        if cause is None or (is_draining and cause not in URGENT_CAUSES):
            if self.phase is not HandOverPhase.CATCHING_UP:
                self._enter(HandOverPhase.CATCHING_UP, now, out)
        elif is_draining or self._is_overdue(cause, now, margin_ms) or not self._successors(cause):
            self._give_up(cause, now, out)
        elif self.phase is HandOverPhase.PAUSED:
            self._check_pause(cause, now, out)
        elif self.request is None and self._since <= now.mono and self._ready_successor(cause) is not None:
            is_close = now.mono - self._since <= CLOSE_MS * MS
            self._enter(HandOverPhase.PAUSED if is_close else HandOverPhase.CATCHING_UP, now, out)
            if is_close:
                self._check_pause(cause, now, out)

    def _is_overdue(self, cause: Cause, now: Now, margin_ms: int = 0) -> bool:
        due = self.goals[cause].due
        return due is not None and due <= now.mono + margin_ms * MS

    def _enter(self, phase: HandOverPhase, now: Now, out: Out) -> None:
        """Begin a phase, or the next round."""
        if phase is not self.phase:
            self._label(out, "Enter", phase)
        self.phase = phase
        self._is_put_off = False
        self._since = now.mono
        self._target = self.leader.log.end
        self._restrict_writes()

    def _restrict_writes(self) -> None:
        is_draining = self.phase in (HandOverPhase.DRAINING, HandOverPhase.RELEASED)
        self.leader.defers_acks = is_draining or self.request is not None
        self.leader.is_paused = self.phase is HandOverPhase.PAUSED
        if not self.leader.is_paused:
            self.resume_producers()

    def resume_producers(self) -> None:
        """Let the held Produce requests go on."""
        held, self.held = self.held, []
        for resume in held:
            resume()

    # The election of a successor ---------------------------------------------------------------------------------

    def _successors(self, cause: Cause) -> list[NodeId]:
        """Return the replicas to which the leader can hand over now. Impaired brokers are the last choice."""
        context = self.leader.context
        excluded = self._refused | {context.id}
        in_sync = [node for node in self.goals[cause].successors if node in self.leader.isr and node not in excluded]
        return [node for node in in_sync if node not in context.impaired] or in_sync

    def _ready_successor(self, cause: Cause) -> NodeId | None:
        target = min(self._target, self.leader.log.end)  # A full disk may have undone appends.
        return next((node for node in self._successors(cause) if copied_end(self.leader, node) >= target), None)

    def _check_pause(self, cause: Cause, now: Now, out: Out) -> None:
        leader, paused_ms = self.leader, (now.mono - self._since) // MS
        assert leader.followers is not None
        if paused_ms >= PAUSE_MS:
            self._enter(HandOverPhase.CATCHING_UP, now, out)
            if self.request is None and cause not in URGENT_CAUSES:
                self._give_up(cause, now, out)
            return
        if self.request is not None or leader.followers.proposed_isr:
            return
        successor = self._ready_successor(cause)
        if successor is not None and (leader.high_watermark >= self._target or paused_ms >= COMMIT_WAIT_MS):
            members = leader.followers.members(leader.isr)
            self.request = IsrProposed(leader.partition, leader.epoch, leader.partition_epoch, members, successor)
            self._label(out, "Request", successor, leader.partition_epoch)
            self._restrict_writes()
            self._repeat_at = now.mono + REPEAT_MS * MS
            out.emit(self.request)

    def _follow_request(self, request: IsrProposed, now: Now, out: Out) -> None:
        """Repeat the open request, or end it if the partition has changed without an election. No response can end it,
        because another copy of the request may still be on its way."""
        leader = self.leader
        assert leader.followers is not None
        assert request.successor is not None
        if leader.partition_epoch > request.partition_epoch:
            if leader.isr == tuple([member.node for member in request.isr]):
                self._refused.add(request.successor)  # The controller refuses with a new epoch that changes nothing.
            self.request = None
            self._label(out, "Learn", leader.partition_epoch)
            self._restrict_writes()
        elif self._repeat_at <= now.mono and not leader.followers.proposed_isr:
            self._repeat_at = now.mono + REPEAT_MS * MS
            out.emit(request)

    # Without such an election ------------------------------------------------------------------------------------

    def _give_up(self, cause: Cause, now: Now, out: Out) -> None:
        """Drain if the cause is urgent, and otherwise put the hand-over off."""
        if cause in URGENT_CAUSES:
            self.drain(cause, now, out)
            return
        out.note(PUT_OFF, topic=self.leader.name, partition=self.leader.partition.partition, reason=cause.value)
        self._enter(HandOverPhase.CATCHING_UP, now, out)
        self._refused.clear()
        if self.goals[cause].due is None:
            self._since += RETRY_MS * MS
            self._is_put_off = True
        else:
            del self.goals[cause]

    def drain(self, cause: Cause, now: Now, out: Out) -> None:
        """Defer acknowledgements, and release the leader if the earlier ones are safe or `cause` is overdue."""
        if self.phase is HandOverPhase.RELEASED:
            return
        if self.phase is not HandOverPhase.DRAINING:
            self._enter(HandOverPhase.DRAINING, now, out)
        leader = self.leader
        needed_end = max(leader.early_acked_end, leader.epoch_start_offset)  # Earlier leaders acknowledged records too.
        lacks_records = safe_end(leader) < needed_end
        if lacks_records:
            if not self._is_overdue(cause, now):
                return
            report_forced(leader, safe_end(leader), needed_end, cause.value, out)
        self.is_forced = lacks_records
        self._enter(HandOverPhase.RELEASED, now, out)

    def _label(self, out: Out, action: str, *witnesses: object) -> None:
        out.label(HAND_OVER, action, self.leader, self.leader.early_acked_end, *witnesses)


def copied_end(leader: Leader, node: NodeId | None) -> Offset:
    """Return the offset below which the replica on `node` has all records, provided that it can be elected. Such a
    replica has at least the records below the high watermark."""
    progress = None if leader.followers is None or node is None else leader.followers.by_node.get(node)
    return leader.high_watermark if progress is None else max(leader.high_watermark, progress.end)


def safe_end(leader: Leader) -> Offset:
    """Return the offset below which the election of a counted replica loses no record.

    While too few replicas are in sync, nothing is committed, and a replica outside the ISR may be elected (KIP-966). So
    the leader then also counts each follower that runs, and the `awaited_fenced_replicas`.
    """
    followers = leader.followers
    if followers is None or not leader.under_min_isr:
        return leader.high_watermark
    counted = [node for node in followers.by_node if followers.in_maximal_isr(node) or leader.context.is_live(node)]
    counted += awaited_fenced_replicas(leader)
    return min([copied_end(leader, node) for node in counted], default=leader.log.end)


def awaited_fenced_replicas(leader: Leader) -> list[NodeId]:
    """Return the eligible leader replicas that lack records with acks=1, and whose brokers were fenced after a fault.
    Such a broker may return at any moment, and is elected if the leader has gone by then."""
    context = leader.context
    fenced = [node for node in leader.elr if not context.is_live(node) and not context.has_stopped_in_order(node)]
    return [node for node in fenced if copied_end(leader, node) < leader.early_acked_end]


def report_forced(leader: Leader, first: Offset, end: Offset, reason: str, out: Out) -> None:
    """Log that the next leader may lack the offsets from `first` up to, and without, `end`."""
    out.label(HAND_OVER, "Force", leader, leader.early_acked_end)
    out.note(
        HAND_OVER_FORCED,
        level="warning",
        topic=leader.name,
        partition=leader.partition.partition,
        leader_epoch=leader.epoch,
        first_offset=first,
        last_offset=end - 1,
        reason=reason,
    )
