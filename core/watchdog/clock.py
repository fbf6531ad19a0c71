"""This module decides which wall-clock time a node uses, and whether it may delete anything by that time.

Clocks are compared by their *offsets*: the wall-clock time minus this node's monotonic time. An offset is constant
while a clock runs evenly, so a jump of the node's own clock shows in the very step in which it happens.

A node whose clock is wrong continues with the offset of the majority. So it writes no timestamps that would make other
nodes delete, and rejects no records for their timestamps.

The nodes of one machine have one vote. Agreement is still no proof of a clock, because machines may share a host or a
time server. So a node follows a jump that the majority has made, but waits before it deletes by the new time. A node
that starts during that wait learns of it from its peers.

Invariant: `Now.may_expire` is true only if `clock.jump.wait.ms` has passed since the last jump that the node has seen,
and a majority has confirmed the clock since then and since the start, or there is no other clock.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.config.values import BrokerConfig
from odradek.core.types import MS, Instant, NodeId, Now, WallMs

CLOCK_JUMP: Final = FaultKind(
    "clock-jump", "If the new time is wrong, correct the clock or stop the node before the wait is over."
)

CLOCK_JUMPED: Final = "the clock has jumped, deletions by age wait"

NOTICE_MS: Final = 1000
"""A node notices a jump of its clock only in its next step, which comes within this time in a cluster."""

COMPARISON_MS: Final = 5000
"""For how long after a jump the requests of clients wait for the times of the peers (`requests/clock_wait.py`). After
that, the node goes on with the time on which a majority last agreed."""

JITTER_MS: Final = 1000
"""A wrong clock keeps its substitute while that is this close to the majority, so that timestamps do not go back."""


class ClockState(Enum):
    """What is known about the machine's own wall clock."""

    UNCONFIRMED = "not compared since the start, or since a jump"
    ALONE = "there is no other clock"
    CONFIRMED = "close to the majority"
    WRONG = "far from the majority"
    DISPUTED = "the clocks disagree, and there is no majority"


class WallClock:
    """The wall clock of one node. It calls `on_jump` when the machine's clock has jumped."""

    __slots__ = (
        "_absent_peers_until",
        "_config",
        "_majority_jump_ms",
        "_majority_offset_ms",
        "_on_jump",
        "_own_offset_ms",
        "_skew_ms_max",
        "_started_at",
        "_steps_began_at",
        "_steps_ms",
        "_waits_until",
        "jumped_at",
        "state",
        "usual_offsets_ms",
    )

    def __init__(self, config: BrokerConfig, on_jump: Callable[[Now, Out], None]) -> None:
        self._config = config
        self._on_jump = on_jump
        self._skew_ms_max = config.clock_skew_max_ms
        self.state = ClockState.UNCONFIRMED
        self._started_at: Instant = 0
        self._own_offset_ms: int | None = None
        """The offset of the machine's clock in the latest step."""
        self._majority_offset_ms: int | None = None
        """The offset on which a majority last agreed."""
        self._majority_jump_ms = 0
        """By how much the majority's time has jumped, until the next step begins the wait for that."""
        self._steps_ms = 0
        """The sum of the changes of the own offset since `_steps_began_at`. Small steps add up to a jump."""
        self._steps_began_at: Instant = 0
        self.jumped_at: Instant = -COMPARISON_MS * MS
        """When the node last noticed a jump of its own clock. Without one, this is a time before its start."""
        self._waits_until: Instant = 0
        """The end of the wait after the last jump; 0 if there was none."""
        self._absent_peers_until: Instant = 0
        """Before this time, a node that is alone deletes nothing by age, because other nodes may still start."""
        self.usual_offsets_ms = range(0)
        """While the clock is trusted: its last offset, within the rounding to milliseconds. A reading with such an
        offset can be used without `read`, which saves each step a call."""

    def read(self, now: Now, out: Out) -> Now:
        """Return the time with which the node handles a step for which the driver has read `now`."""
        before_ms = self._own_offset_ms
        offset_ms = self._own_offset_ms = now.wall - now.mono // MS
        if before_ms is None:
            self._started_at = now.mono
        elif jump_ms := self._jump_after_step(offset_ms - before_ms, now):
            self._jumped(jump_ms, now, out)
        if self._majority_jump_ms:
            self._majority_jumped(now, out)

        is_alone = self.state is ClockState.ALONE and now.mono >= self._absent_peers_until
        if (is_alone or self.state is ClockState.CONFIRMED) and now.mono >= self._waits_until:
            self.usual_offsets_ms = range(offset_ms - 1, offset_ms + 2)
            return now
        if self.state is ClockState.CONFIRMED or self._majority_offset_ms is None:
            return Now(now.mono, now.wall, may_expire=False)
        return Now(now.mono, now.mono // MS + self._majority_offset_ms, may_expire=False)

    def is_being_compared(self, now: Now) -> bool:
        """Return whether the clock has just jumped, and too few peers have reported their times since then."""
        return self.state is ClockState.UNCONFIRMED and now.mono < self.jumped_at + COMPARISON_MS * MS

    def own_time(self, now: Now) -> WallMs:
        """Return the time on the machine's own clock."""
        return now.mono // MS + (self._own_offset_ms or 0)

    def wait_left_ms(self, now: Now) -> int:
        """Return for how long this node still waits after a jump."""
        return max(0, self._waits_until - now.mono) // MS

    def share_wait(self, peer_offset_ms: int, wait_left_ms: int, sent_at: Instant) -> None:
        """Take over the wait of a peer that has the same time, if its jump came before this node's start. The peer has
        reported `wait_left_ms` in its response to a request that was sent at `sent_at`.

        Later jumps of a peer do not count, or one unsteady clock would stop the retention of the whole cluster.
        """
        assert self._own_offset_ms is not None
        until = sent_at + wait_left_ms * MS
        is_before_start = until <= self._started_at + (NOTICE_MS + self._config.clock_jump_wait_ms) * MS
        if wait_left_ms > 0 and is_before_start and abs(peer_offset_ms - self._own_offset_ms) <= self._skew_ms_max:
            self._wait_until(until)

    def _jump_after_step(self, step_ms: int, now: Now) -> int:
        """Record a change of the own offset, and return the size of the jump that it completes, or 0. Steps within
        `clock.jump.wait.ms` count together."""
        if now.mono >= self._steps_began_at + self._config.clock_jump_wait_ms * MS:
            self._steps_began_at = now.mono
            self._steps_ms = 0
        self._steps_ms += step_ms
        jump_ms = max(step_ms, self._steps_ms, key=abs)
        if abs(jump_ms) <= self._skew_ms_max:
            return 0
        self._steps_ms = 0
        return jump_ms

    def _jumped(self, by_ms: int, now: Now, out: Out) -> None:
        self._wait_until(now.mono + self._config.clock_jump_wait_ms * MS)
        self._become(ClockState.UNCONFIRMED)
        self.jumped_at = now.mono
        self._on_jump(now, out)
        if self.state is ClockState.ALONE:
            self._report_jump(by_ms, out)
        elif self._config.clock_jump_wait_ms:
            out.note(CLOCK_JUMPED, level="warning", by_ms=by_ms, wait_ms=self._config.clock_jump_wait_ms)

    def _majority_jumped(self, now: Now, out: Out) -> None:
        by_ms, self._majority_jump_ms = self._majority_jump_ms, 0
        self._wait_until(now.mono + self._config.clock_jump_wait_ms * MS)
        if self.state is ClockState.CONFIRMED and self._config.clock_jump_wait_ms:
            self._report_jump(by_ms, out)

    def _report_jump(self, by_ms: int, out: Out) -> None:
        """Report to the operator a jump that no other clock contradicts, so that only the wait protects the data."""
        wait_ms = self._config.clock_jump_wait_ms
        jump = f"{_duration(by_ms)} {'ahead' if by_ms > 0 else 'back'}"
        detail = f"has a clock that jumped {jump}, and deletes nothing by age for {_duration(wait_ms)} after that"
        out.emit(Observed(self._config.node_id, CLOCK_JUMP, f"{detail} (clock.jump.wait.ms)", wait_ms))

    def _wait_until(self, until: Instant) -> None:
        self._waits_until = max(self._waits_until, until)
        self.usual_offsets_ms = range(0)

    def _become(self, state: ClockState) -> None:
        self.state = state
        self.usual_offsets_ms = range(0)

    def await_peers(self) -> None:
        """Record that there are other clocks, and that too few of them are known. An earlier comparison stays valid."""
        if self.state is ClockState.ALONE:
            self._become(ClockState.UNCONFIRMED)

    def stand_alone(self, has_absent_peers: bool, now: Now) -> None:
        """Record that no running node can report its time. If others may still start, wait for them as after a jump."""
        if self.state in (ClockState.CONFIRMED, ClockState.WRONG):
            return
        if has_absent_peers and not self._absent_peers_until:
            self._absent_peers_until = now.mono + self._config.clock_jump_wait_ms * MS
        self._majority_offset_ms = None
        self._become(ClockState.ALONE)

    def compare(self, peer_offsets_ms: Sequence[int]) -> None:
        """Judge the own clock by those of the peers. In a tie, the time of the last majority has the deciding vote."""
        assert self._own_offset_ms is not None
        votes = [self._own_offset_ms, *sorted(peer_offsets_ms)]
        previous_ms = self._majority_offset_ms
        agreed = self._with_majority(votes)
        if not agreed and previous_ms is not None:
            agreed = self._with_majority([*votes, previous_ms])
        if not agreed:
            self._become(ClockState.DISPUTED)
            return
        # A clock at the limit must not change its state with every comparison.
        is_still_far = self.state is ClockState.WRONG and all(
            abs(offset_ms - self._own_offset_ms) > self._skew_ms_max // 2 for offset_ms in peer_offsets_ms
        )
        if self._own_offset_ms in agreed and not is_still_far:
            self._follow_majority(self._own_offset_ms)
            self._become(ClockState.CONFIRMED)
            return
        if previous_ms is None or abs(agreed[-1] - previous_ms) > JITTER_MS:
            self._follow_majority(agreed[-1])
        self._become(ClockState.WRONG)

    def _follow_majority(self, offset_ms: int) -> None:
        previous_ms, self._majority_offset_ms = self._majority_offset_ms, offset_ms
        if previous_ms is not None and abs(offset_ms - previous_ms) > self._skew_ms_max:
            self._majority_jump_ms = offset_ms - previous_ms

    def _with_majority(self, votes: list[int]) -> list[int]:
        """Return the offsets to which more than half of all offsets are close."""
        most_ms = self._skew_ms_max
        return [vote for vote in votes if 2 * sum(abs(vote - other) <= most_ms for other in votes) > len(votes)]

    def wrong_clocks(self, peer_offsets_ms: Mapping[NodeId, int]) -> dict[int, str]:
        """Describe each clock that is far from the majority, or this node's clock if there is no majority."""
        assert self._own_offset_ms is not None
        own_id, majority_ms = self._config.node_id, self._majority_offset_ms
        if self.state is ClockState.DISPUTED and peer_offsets_ms:
            errors_ms = {node: self._own_offset_ms - offset_ms for node, offset_ms in peer_offsets_ms.items()}
            farthest = max(errors_ms, key=lambda node: abs(errors_ms[node]))
            return {
                own_id: _wrong_clock_detail(errors_ms[farthest], f"that of node {farthest}, and no majority decides")
            }
        if majority_ms is None:
            return {}
        if self.state is ClockState.WRONG:
            return {own_id: _wrong_clock_detail(self._own_offset_ms - majority_ms, "the majority")}
        agreed = self._with_majority([majority_ms, *peer_offsets_ms.values()])
        return {
            node: _wrong_clock_detail(offset_ms - majority_ms, "the majority")
            for node, offset_ms in peer_offsets_ms.items()
            if offset_ms not in agreed and abs(offset_ms - majority_ms) > self._skew_ms_max
        }


def _wrong_clock_detail(error_ms: int, reference: str) -> str:
    return f"has a clock that is {_duration(error_ms)} {'ahead of' if error_ms > 0 else 'behind'} {reference}"


def _duration(ms: int) -> str:
    for unit, unit_ms in (("days", 86_400_000), ("hours", 3_600_000), ("minutes", 60_000)):
        if abs(ms) >= 2 * unit_ms:
            return f"{round(abs(ms) / unit_ms)} {unit}"
    return f"{round(abs(ms) / 1000)} s"
