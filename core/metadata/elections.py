"""This module runs those elections of partition leaders for which the active controller needs several decisions.

* A withdrawal takes a broker out of many ISRs, for example before it is fenced (`controller.withdrawal`).
* A pass of balancing elects missing leaders, and requests hand-overs to the preferred replicas.
* An election that an operator requests, and the deposing of a leader, first wait for hand-overs (`replica.hand_over`).

Each of these is a *job*: a function that decides one portion of its partitions, and returns whether it is done.
A *portion* is as many partitions as one step may change (`limits.partitions_per_step`).

Invariant: the next portion is decided only when the last one is committed. So the controller serves the quorum and the
heartbeats in between, and stays the active controller however many partitions change.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions import leaders, moves
from odradek.core.controller.partitions.moves import LeaderMove, MoveRule
from odradek.core.controller.partitions.withdrawal import Withdrawal, withdraw
from odradek.core.errors import ErrorCode, Refused
from odradek.core.metadata.ports import MetadataServices
from odradek.core.types import MS, Instant, NodeId, Now, Offset

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

CHECK_MS: Final = 10
"""The interval at which the controller checks whether leaders have handed over."""
STALLED_MS: Final = 5_000
"""The controller stops waiting for hand-overs when the first one in its list has stayed pending for this long."""
BALANCE_PAUSE_MS: Final = 100
"""The pause between two portions of a pass of balancing, in which the brokers carry out the earlier portion."""
RETRY_MS: Final = 500
"""The pause after a portion that could not be written."""

Job = Callable[[Now, Out], bool]
Callback = Callable[[Now, Out], None]


class Elections:
    """The queue of the jobs of one term. Withdrawals come first, because their partitions are not served meanwhile."""

    __slots__ = (
        "_balanced_upto",
        "_broker",
        "_is_writing",
        "_jobs",
        "_metadata",
        "_pause_ms",
        "_withdrawals",
        "deposed_below",
        "waits",
    )

    def __init__(self, broker: MetadataServices, metadata: MetadataLog) -> None:
        self._broker = broker
        self._metadata = metadata
        self._withdrawals: dict[Withdrawal, Job] = {}
        self._jobs: dict[Hashable, Job] = {}
        """The other jobs, in order."""
        self._is_writing = False
        """Whether the last portion is not committed yet."""
        self._pause_ms = 1
        """The pause after the commit of that portion."""
        self._balanced_upto: dict[bool, leaders.PartitionName | None] = {}
        """The partition at which each pass of balancing goes on. The key is True for the pass that moves leaders to the
        preferred replicas, and False for the pass that only elects missing leaders."""
        self.waits: dict[HandOverWait, None] = {}
        """The waits for hand-overs. Each belongs to a request in progress, or to the deposing of leaders."""
        self.deposed_below: dict[NodeId, Offset] = {}
        """For each broker that was fenced, withdrawn or deposed in this term: the offset in the metadata log after the
        last record that did so. Until the broker has read that far, its heartbeats must not confirm that it still leads
        (see `replica.leadership`)."""

    @property
    def controller(self) -> Controller:
        assert self._metadata.controller is not None
        return self._metadata.controller

    def close(self, now: Now, out: Out) -> None:
        """End the term. The requests that wait go on, and find that this node is no longer the controller."""
        self._withdrawals.clear()
        self._jobs.clear()
        self._broker.timers.cancel(self)
        for wait in list(self.waits):
            wait.end(now, out)

    # The queue ---------------------------------------------------------------------------------------------------

    def add(self, key: Hashable, job: Job, now: Now) -> None:
        """Queue a job. It replaces one with the same key."""
        self._jobs[key] = job
        self._schedule(now.mono)

    def _schedule(self, when: Instant) -> None:
        if (self._withdrawals or self._jobs) and not self._is_writing and self not in self._broker.timers:
            self._broker.timers.set(self, when)

    def expire(self, now: Now, out: Out) -> None:
        """Decide one portion of the first job."""
        self._is_writing = True
        self._pause_ms = 1
        try:
            if self._withdrawals:
                withdrawal = next(iter(self._withdrawals))
                if self._withdrawals[withdrawal](now, out):
                    del self._withdrawals[withdrawal]
            elif self._jobs:
                key = next(iter(self._jobs))
                if self._jobs[key](now, out):
                    del self._jobs[key]
            self._metadata.propose((), self, now, out)
        except Refused as refused:
            out.note("the controller cannot write", level="warning", why=str(refused))
            self.failed(refused.code, now, out)

    def committed(self, now: Now, out: Out) -> None:
        """Go on in a later step, because the last portion is committed (see `DecisionWaiter`)."""
        self._is_writing = False
        self._schedule(now.mono + self._pause_ms * MS)

    def failed(self, code: ErrorCode, now: Now, out: Out) -> None:
        """Go on after a pause, because the last portion was not written (see `DecisionWaiter`)."""
        self._is_writing = False
        self._schedule(now.mono + RETRY_MS * MS)

    # Withdrawals -------------------------------------------------------------------------------------------------

    def withdraw(self, withdrawal: Withdrawal, now: Now, then: Callback | None = None) -> None:
        """Take a broker out of all but the last portion of its partitions, and call `then`. The last portion is left to
        the decision that needed the withdrawal, such as the fencing, which is then made again. If another process of
        the broker registers, the withdrawal ends early, and `then` is not called."""
        if then is not None or withdrawal not in self._withdrawals:
            epoch = self._broker_epoch(withdrawal.node)
            self._withdrawals[withdrawal] = partial(self._withdraw_some, withdrawal, epoch, then)
            self._schedule(now.mono)

    def _broker_epoch(self, node: NodeId) -> int | None:
        registration = self.controller.image.brokers.get(node)
        return None if registration is None else registration.epoch

    def _withdraw_some(
        self, withdrawal: Withdrawal, epoch: int | None, then: Callback | None, now: Now, out: Out
    ) -> bool:
        if self._broker_epoch(withdrawal.node) != epoch:
            self.controller.withdrawn_brokers -= {withdrawal.node}
            return True
        self.controller.withdrawn_brokers |= {withdrawal.node}
        records = self.controller.decide(withdraw, withdrawal).records
        if records:
            self._metadata.propose(records, None, now, out)
            self.deposed_below[withdrawal.node] = self._metadata.log.end
            out.note(
                "a broker is withdrawn from partitions", level="debug", broker=withdrawal.node, partitions=len(records)
            )
        elif then is not None:
            then(now, out)
        return not records

    def readmit(self, node: NodeId, now: Now) -> None:
        """End the withdrawal of a broker whose heartbeat shows that it wants to serve, and let it into ISRs again."""
        self._withdrawals = {
            withdrawal: job for withdrawal, job in self._withdrawals.items() if withdrawal.node != node
        }
        if node in self.controller.withdrawn_brokers:
            self.controller.withdrawn_brokers -= {node}
            self.elect_missing_leaders(now)

    # Balancing ---------------------------------------------------------------------------------------------------

    def elect_missing_leaders(self, now: Now) -> None:
        """Elect the leaders that a decision about a broker may have left out, because they were too many."""
        if self.controller.image.partition_count > self._broker.limits.partitions_per_step:
            self._balanced_upto[False] = None
            self.balance(now, preferred=False)

    def balance(self, now: Now, preferred: bool) -> None:
        """Begin a pass over all partitions (see `Controller.balance_leaders`), unless one is in progress."""
        self.add(("balance", preferred), partial(self._balance_some, preferred), now)

    def _balance_some(self, preferred: bool, now: Now, out: Out) -> bool:
        records, rest = self.controller.balance_leaders(preferred, self._balanced_upto.get(preferred))
        if records:
            self._metadata.propose(records, None, now, out)
            out.note("leaders elected", partitions=len(records))
        if records and preferred and rest is not None:
            self._pause_ms = BALANCE_PAUSE_MS
        self._balanced_upto[preferred] = rest
        return rest is None

    # Hand-overs --------------------------------------------------------------------------------------------------

    def hand_over(
        self, wanted: Iterable[LeaderMove], within_ms: int, force: MoveRule, then: Callback, now: Now
    ) -> None:
        """Request these hand-overs, and apply the rule `force` to those that have not happened in time. `then` is
        called after that, or when the term ends."""
        wait = HandOverWait(self._broker, self, deque(wanted), now.mono + within_ms * MS, force, then)
        self.waits[wait] = None
        self.decide_moves(moves.request, wait.pending, wait.begin, now)

    def decide_moves(self, rule: MoveRule, wanted: Iterable[LeaderMove], then: Callback, now: Now) -> None:
        """Apply a rule to these partitions in portions, and call `then`."""
        job = partial(self._decide_some, rule, deque(wanted), then)
        self.add(job, job, now)

    def _decide_some(self, rule: MoveRule, wanted: deque[LeaderMove], then: Callback, now: Now, out: Out) -> bool:
        portion = [wanted.popleft() for _ in range(min(len(wanted), self._broker.limits.partitions_per_step))]
        records, deposed = self.controller.decide(rule, portion)
        self._metadata.propose(records, None, now, out)
        self.deposed_below |= dict.fromkeys(deposed, self._metadata.log.end)
        if not wanted:
            then(now, out)
        return not wanted


class HandOverWait:
    """This timer waits for leaders to hand over, and then forces those that have not (see `Elections.hand_over`)."""

    __slots__ = ("_broker", "_due", "_elections", "_force", "_stalled_at", "_then", "pending")

    def __init__(
        self,
        broker: MetadataServices,
        elections: Elections,
        pending: deque[LeaderMove],
        due: Instant,
        force: MoveRule,
        then: Callback,
    ) -> None:
        self._broker = broker
        self._elections = elections
        self.pending = pending
        """The moves to wait for. Finished moves are removed only from the front, so later ones may be finished too."""
        self._due = due
        self._stalled_at = due
        """When the wait ends, unless the first pending move happens before."""
        self._force = force
        self._then = then

    def begin(self, now: Now, out: Out) -> None:
        """Begin to wait, now that all hand-overs are requested."""
        self._stalled_at = now.mono + STALLED_MS * MS
        self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Check which leaders have handed over."""
        image = self._elections.controller.image
        while self.pending and not moves.is_pending(image, self.pending[0]):
            self.pending.popleft()
            self._stalled_at = now.mono + STALLED_MS * MS
        if not self.pending:
            self.end(now, out)
        elif now.mono < min(self._due, self._stalled_at) and any(
            moves.is_awaited(image, move) for move in self.pending
        ):
            self._broker.timers.set(self, now.mono + CHECK_MS * MS)
        else:
            self._elections.decide_moves(self._force, self.pending, self.end, now)

    def end(self, now: Now, out: Out) -> None:
        """Stop waiting, and call back."""
        del self._elections.waits[self]
        self._broker.timers.cancel(self)
        self._then(now, out)
