"""This module schedules the hand-overs of all leaders of one node (see `hand_over`), and reports what they have cut.

Invariant: one step checks at most `ReplicaConfig.partitions_per_step` hand-overs, and at most that many leaders are
paused. So their requests fit into one AlterPartition, and a pause is short however many partitions move.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import TYPE_CHECKING, Final

from odradek.core.base.disk_faults import HEALED_FAULT_MS
from odradek.core.base.machine import Out
from odradek.core.base.notes import ACKNOWLEDGED_CUT
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.base.timers import Timers
from odradek.core.replica.hand_over import (
    HAND_OVER,
    Cause,
    HandOver,
    HandOverGoal,
    HandOverPhase,
    copied_end,
    report_forced,
    safe_end,
)
from odradek.core.types import MS, Instant, NodeId, Now, Offset

if TYPE_CHECKING:
    from odradek.core.replica.follower import Follower
    from odradek.core.replica.leader import Leader

IMPAIRED_MS: Final = 3_000
"""After this time, an impaired leader forces its hand-over."""
REQUESTED_MS: Final = 30_000
"""After this time, a leader puts off a hand-over that the controller has requested."""

FORCED_HAND_OVER: Final = FaultKind(
    "forced-hand-over",
    "The node's log names the partitions and offsets, and `odradek trash list` shows the copies of cut records. Find"
    " out why the followers lagged, or produce with acks=all.",
)


class HandOvers:
    """The table of the hand-overs in progress. It has at most one for each leader of this node."""

    __slots__ = (
        "_checks",
        "_cut_offsets",
        "_cut_until",
        "_paused",
        "_portion",
        "_queued",
        "_stop_due",
        "by_leader",
        "deadline",
    )

    def __init__(self, portion: int) -> None:
        self.by_leader: dict[Leader, HandOver] = {}
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never."""
        self._portion = portion
        self._checks = Timers()
        self._paused: set[HandOver] = set()
        self._queued: dict[HandOver, None] = {}
        """The hand-overs whose check is due, and must wait until fewer leaders are paused."""
        self._stop_due: Instant | None = None
        """When the hand-overs of this stopping node are forced; None unless it stops."""
        self._cut_offsets = 0
        """The number of cut offsets that health reports, up to the time `_cut_until`."""
        self._cut_until: Instant = 0

    # Causes ------------------------------------------------------------------------------------------------------

    def stop(self, leaders: Iterable[Leader], due: Instant, now: Now, out: Out) -> None:
        """Hand over these leaders, and all that this node gets from now on, by the time `due`."""
        self._stop_due = due
        for leader in leaders:
            self.assigned(leader, (), now, out)

    def force_all(self, now: Now, out: Out) -> None:
        """Force the hand-overs that are left, because this node stops without waiting for them."""
        for hand_over in self.by_leader.values():
            hand_over.goals[Cause.STOP] = HandOverGoal((), now.mono)
            hand_over.drain(Cause.STOP, now, out)

    def assigned(self, leader: Leader, awaited: tuple[NodeId, ...], now: Now, out: Out) -> None:
        """Handle new metadata of a leader. If its reassignment lacks only a hand-over, `awaited` has the successors."""
        if self._stop_due is not None:
            self._want(leader, Cause.STOP, HandOverGoal(leader.replicas, self._stop_due), now, out)
        elif awaited:
            self._want(leader, Cause.REASSIGNMENT, HandOverGoal(awaited, None), now, out)
        else:
            self.cancel(leader, Cause.REASSIGNMENT, now)

    def requested(self, leader: Leader, successor: NodeId, now: Now, out: Out) -> None:
        """Handle the controller's request to hand over to `successor`."""
        self._want(leader, Cause.REQUEST, HandOverGoal((successor,), now.mono + REQUESTED_MS * MS), now, out)

    def give_way(self, leader: Leader, successors: tuple[NodeId, ...], now: Now, out: Out) -> bool:
        """Hand over an impaired leader. Returns whether it is released, and so may request an ISR without itself.
        Otherwise `Leader.review_isr` is called when it is."""
        known = self.by_leader.get(leader)
        earlier = None if known is None else known.goals.get(Cause.IMPAIRMENT)
        due = now.mono + IMPAIRED_MS * MS if earlier is None else earlier.due
        self._want(leader, Cause.IMPAIRMENT, HandOverGoal(successors, due), now, out)
        return self.is_released(leader)

    def is_released(self, leader: Leader) -> bool:
        """Return whether the leader has drained, so that the controller may replace it at any moment."""
        hand_over = self.by_leader.get(leader)
        return hand_over is not None and hand_over.phase is HandOverPhase.RELEASED

    def _want(self, leader: Leader, cause: Cause, goal: HandOverGoal, now: Now, out: Out) -> None:
        if leader.followers is None or leader.failure is not None:
            return
        hand_over = self.by_leader.get(leader)
        if hand_over is None:
            hand_over = self.by_leader[leader] = HandOver(leader, now, out)
        if hand_over.goals.get(cause) != goal:
            hand_over.add_goal(cause, goal, now, out)
            self._check_now(hand_over, now)

    def cancel(self, leader: Leader, cause: Cause, now: Now) -> None:
        """Remove a cause that no longer applies. One that never did is ignored."""
        hand_over = self.by_leader.get(leader)
        if hand_over is not None and hand_over.goals.pop(cause, None) is not None:
            self._check_now(hand_over, now)

    @property
    def are_pending(self) -> bool:
        """Whether a leader is neither replaced nor released, so that a controlled shutdown must wait."""
        return any(hand_over.phase is not HandOverPhase.RELEASED for hand_over in self.by_leader.values())

    def hold(self, leader: Leader, resume: Callable[[], None]) -> None:
        """Call `resume` when the pause of this leader has ended."""
        self.by_leader[leader].held.append(resume)

    # Time --------------------------------------------------------------------------------------------------------

    def _check_now(self, hand_over: HandOver, now: Now) -> None:
        self._checks.set(hand_over, now.mono)
        self.deadline = now.mono

    def wake(self, now: Now, out: Out) -> None:
        """Check the next portion of the hand-overs that are due."""
        for _ in range(self._portion):
            due = self._checks.pop_due(now.mono)
            if not isinstance(due, HandOver):
                break
            if due.phase is HandOverPhase.CATCHING_UP and len(self._paused) >= self._portion:
                self._queued[due] = None
            else:
                self._check(due, now, out)
        for hand_over in list(islice(self._queued, self._portion - len(self._paused))):
            del self._queued[hand_over]
            self._checks.set(hand_over, now.mono)
        self.deadline = self._checks.first

    def _check(self, hand_over: HandOver, now: Now, out: Out) -> None:
        leader = hand_over.leader
        self._paused.discard(hand_over)
        if leader.failure is None:
            hand_over.check(now, out)
        if leader.failure is not None or not (hand_over.goals or hand_over.request):
            self._remove(hand_over)
        elif hand_over.phase is not HandOverPhase.RELEASED:
            self._checks.set(hand_over, hand_over.next_check(now.mono))
            if hand_over.phase is HandOverPhase.PAUSED:
                self._paused.add(hand_over)
        elif Cause.IMPAIRMENT in hand_over.goals:
            leader.review_isr(now, out)

    def _remove(self, hand_over: HandOver) -> None:
        del self.by_leader[hand_over.leader]
        self._paused.discard(hand_over)
        self._queued.pop(hand_over, None)
        self._checks.cancel(hand_over)
        hand_over.resume_producers()

    # What is cut -------------------------------------------------------------------------------------------------

    def replaced(self, leader: Leader, successor: NodeId, out: Out) -> None:
        """Handle the metadata that names the next leader, which is -1 if there is none yet. Report the acknowledged
        records that the successor may lack: the controller may not have waited for a hand-over, or may have elected a
        replica that the release has not counted."""
        if successor == leader.context.id or leader.followers is None:
            return
        reason = Cause.REQUEST.value if leader.context.is_live(leader.context.id) else "fencing"
        needs_report = copied_end(leader, successor) < leader.early_acked_end
        if self.is_released(leader):
            hand_over = self.by_leader[leader]
            needs_report = needs_report and successor >= 0 and not hand_over.is_forced
            reason = reason if hand_over.cause is None else hand_over.cause.value
        if needs_report:
            report_forced(leader, copied_end(leader, successor), leader.early_acked_end, reason, out)
        out.label(HAND_OVER, "Replaced", leader, leader.early_acked_end, successor)

    def ended(self, leader: Leader) -> None:
        """Forget the hand-over of a leader whose epoch or partition has ended."""
        if leader in self.by_leader:
            self._remove(self.by_leader[leader])

    def offsets_at_risk(self) -> int:
        """Return how many offsets that the leaders here have acknowledged a clean election could cut now."""
        return sum(
            max(0, leader.early_acked_end - safe_end(leader)) for leader in self.by_leader if leader.early_acked_end
        )

    def report_cut(self, replica: Leader | Follower, first: Offset, now: Now, out: Out) -> None:
        """Report the records from `first` on that this node has acknowledged as a leader, and now gives up."""
        end = min(replica.early_acked_end, replica.log.end)
        replica.early_acked_end = min(end, first)
        if end <= first:
            return
        offsets = {"first_offset": first, "last_offset": end - 1}
        out.note(
            ACKNOWLEDGED_CUT, level="warning", topic=replica.name, partition=replica.partition.partition, **offsets
        )
        self._cut_offsets = end - first + (self._cut_offsets if now.mono < self._cut_until else 0)
        self._cut_until = now.mono + HEALED_FAULT_MS * MS
        detail = f"was replaced as a leader, and has cut {self._cut_offsets} offsets of records with acks=1"
        out.emit(Observed(replica.context.id, FORCED_HAND_OVER, detail, HEALED_FAULT_MS))
