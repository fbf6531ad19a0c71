"""This module lets the Produce requests of the fast path (`fast.py`) wait for their acknowledgement.

The batches that one step appends to one partition form a *run* (`ProduceRun`). They share one `Append`, and one entry
in their leader's queue of waiters. A request with one partition is only an entry in its run, and shares the run's
timer. A request with several partitions (`MultiPartitionProduce`) counts down its runs, and has a timer of its own.

Only successful responses are built here. For any other outcome, a request is converted into a `ProduceCall` of the
general path (`general.py`).

Invariant: the batches of a run are in one `Append`, so a full disk rejects all of them or none.  No request gets a
success before the last record of each of its runs is as safe as `acks` requires.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.log.producers.producers import Duplicate
from odradek.core.replica.leader import Leader, Wait
from odradek.core.requests.produce.general import SOLE_REPLICA_TIMEOUT_MS_MIN, ProduceCall
from odradek.core.types import MS, Now, Offset
from odradek.core.wire.produce import PartitionProduceResponse, ProduceRequest, TopicProduceResponse
from odradek.core.wire.produce_form import ProduceForm, unpack_result

RUN_BYTES_MAX: Final = 256 << 10
"""The most bytes in a run of several batches. This is less than a follower fetches at once, so the earliest request of
a run seldom has to wait for a second fetch that carries the later ones."""


class ProduceRun:
    """A run is a group of batches for one partition that wait together for their acknowledgement. Their requests have
    the same `acks` and timeout.

    The one object serves as the `Waiter` at the partition's leader. For the requests in `calls`, it is also the key
    of their timer, and their entry in `Broker.parked`. A request that is no longer there has lost its connection.
    """

    __slots__ = (
        "abandoned", "acks_and_timeout", "broker", "calls", "general_waits", "is_safe", "last_base_offset", "leader",
        "log_start", "multi_partition", "size", "staged", "upto",
    )  # fmt: skip

    def __init__(
        self, broker: Broker, leader: Leader, acks_and_timeout: tuple[int, int], first: Offset | Duplicate, size: int
    ) -> None:
        """Begin a run with one batch of `size` bytes. `first` is the result of `Log.stage` for it. A retry gets a run
        of its own, which waits for the records of its first attempt."""
        log = leader.log
        self.broker = broker
        self.leader = leader
        self.acks_and_timeout = acks_and_timeout
        """The fields `acks` and `timeout_ms` of the requests."""
        self.log_start = log.earliest
        """The log start offset for the responses."""
        if isinstance(first, int):
            self.last_base_offset = first
            """The base offset of the batch that has joined last."""
            self.upto = log.end
            """The offset after the last record of the run."""
            self.staged: list[memoryview] | None = log.staged
            """The log's list of batches that are accepted but not yet written. More batches may join this run only
            while the log still collects them in the same list. It is None if no more may join."""
        else:
            self.last_base_offset = first.first
            self.upto = first.last + 1
            self.staged = None
        self.size = size
        """The bytes of the batches."""
        self.calls: list[tuple[Call[ProduceRequest], ProduceForm, Offset]] = []
        """The requests that have no other batch, each with the template of its response and the base offset of its
        batch."""
        self.abandoned = 0
        """The number of those calls whose connections have closed."""
        self.multi_partition: list[MultiPartitionProduce] = []
        """The other requests, once for each of their batches in this run."""
        self.general_waits: list[tuple[ProduceCall, int]] = []
        """The other requests that the general path has taken over, each with the number of its wait."""
        self.is_safe = False
        """Whether the records are as safe as `acks` requires. Only the requests in `multi_partition` need to know, so
        it is set only if there are any."""

    def wait(self, now: Now, out: Out) -> None:
        """Close the run to further batches, start the timeout of `calls`, and wait for the leader."""
        self.staged = None
        acks, timeout_ms = self.acks_and_timeout
        if self.calls and acks == -1:
            # Without followers Kafka never times out, whereas here the request must wait for the disk.
            least_ms = SOLE_REPLICA_TIMEOUT_MS_MIN if self.leader.followers is None else 0
            self.broker.timers.set(self, now.mono + (timeout_ms if timeout_ms > least_ms else least_ms) * MS)
        self.leader.wait(acks, Wait(self.upto, self, 0), out)

    def reached(self, index: int, out: Out) -> None:
        """The records are as safe as `acks` requires: respond to the requests that wait for no other run. `index`
        distinguishes the waits of one `Waiter`; a run has only one, with the number 0."""
        if self.calls:
            parked, partition, start = self.broker.parked, self.leader.partition[1], self.log_start
            for call, form, base_offset in self._end():
                if call.response_hooks:
                    self._to_general(call, form, base_offset).reached(0, out)
                else:
                    del parked[call]  # This does what `Broker.unpark` does, for a call without a timer of its own.
                    session = call.session
                    session.waited = True
                    session.finish(call, (form.success(call.correlation_id, partition, base_offset, start),), out)
        if self.multi_partition:
            self.is_safe = True
            for request in self.multi_partition:
                request.batches_awaited -= 1
                if not request.batches_awaited:
                    request.succeed(out)
            self.multi_partition = []
            for pending, number in self.general_waits:
                pending.reached(number, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Fail all batches with `code`, because their records may not be kept."""
        for call, form, base_offset in self._end():
            self._to_general(call, form, base_offset).lost(0, code, out)
        for request in self.multi_partition:
            if request.batches_awaited > 0:
                request.to_general()
        self.multi_partition = []
        for pending, number in self.general_waits:
            pending.lost(number, code, out)

    def expire(self, now: Now, out: Out) -> None:
        """Fail `calls` with REQUEST_TIMED_OUT, because their timeout has passed."""
        for call, form, base_offset in self._end():
            self._to_general(call, form, base_offset).expire(now, out)

    def abandon(self, out: Out) -> None:
        """Count one of `calls` whose connection has closed, and cancel the timer if it was the last. Its records
        stay."""
        self.abandoned += 1
        if self.abandoned == len(self.calls):
            self._end()

    def _end(self) -> list[tuple[Call[ProduceRequest], ProduceForm, Offset]]:
        """End the wait of `calls`, and return those that still need a response."""
        calls, self.calls = self.calls, []
        self.broker.timers.cancel(self)
        return [entry for entry in calls if entry[0] in self.broker.parked] if self.abandoned else calls

    def _to_general(self, call: Call[ProduceRequest], form: ProduceForm, base_offset: Offset) -> ProduceCall:
        """Convert one of `calls` into a `ProduceCall` that awaits its one partition, under the number 0."""
        partition = self.leader.partition.partition
        result = PartitionProduceResponse(index=partition, base_offset=base_offset, log_start_offset=self.log_start)
        pending = ProduceCall(self.broker, call, call.body.acks)
        pending.await_partition(result)
        _set_results(pending, form, [result])
        return pending


class MultiPartitionProduce:
    """This is a request of the fast path that has several batches. It is the `Parked` entry of its call."""

    __slots__ = ("batches_awaited", "broker", "call", "form", "results", "runs")

    def __init__(self, broker: Broker, call: Call[ProduceRequest], form: ProduceForm, batches: int) -> None:
        self.broker = broker
        self.call = call
        self.form = form
        self.runs: list[ProduceRun] = []
        """The run of each batch that is staged, in the order of the request."""
        self.results: list[bytes] = []
        """The packed result that each of those batches has if its run becomes safe."""
        self.batches_awaited = batches
        """The number of its batches that are not safe yet. It is 0 or less once the request waits no longer on the fast
        path, so that no later run counts it down to 0."""

    @property
    def timeout_ms_min(self) -> int:
        """The least time for which the request waits, as far as the staged batches decide that."""
        for run in self.runs:
            if run.leader.followers is not None:
                return 0
        return SOLE_REPLICA_TIMEOUT_MS_MIN

    def park(self, now: Now) -> None:
        """Begin to wait, after the last batch is staged."""
        acks, timeout_ms = self.runs[0].acks_and_timeout
        if timeout_ms < SOLE_REPLICA_TIMEOUT_MS_MIN:
            timeout_ms = max(timeout_ms, self.timeout_ms_min)
        is_parked = self.broker.park(self.call, self, now.mono + timeout_ms * MS if acks == -1 else None)
        assert is_parked, "the fast path takes no request that could not wait"

    def succeed(self, out: Out) -> None:
        """Send the response, because all batches are safe."""
        call = self.call
        if call.response_hooks:
            self.to_general().respond(out)
        else:
            self.broker.unpark(call)
            call.session.finish(call, (self.form.success_of_several(call.correlation_id, self.results),), out)

    def expire(self, now: Now, out: Out) -> None:
        """Respond, with REQUEST_TIMED_OUT for the batches that are not safe yet."""
        self.to_general().expire(now, out)

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed. The appended records stay."""
        self.batches_awaited = 0

    def to_general(self) -> ProduceCall:
        """Convert this request into a `ProduceCall`, which is parked in its place, with the same timer."""
        pending = ProduceCall(self.broker, self.call, self.call.body.acks)
        _set_results(pending, self.form, self.pass_waits_to(pending))
        self.broker.parked[self.call] = pending
        return pending

    def pass_waits_to(self, pending: ProduceCall) -> list[PartitionProduceResponse]:
        """Let `pending` wait for the runs that are not safe yet, in place of this object. Returns the results of all
        staged batches."""
        self.batches_awaited = 0
        results = [unpack_result(packed) for packed in self.results]
        for run, result in zip(self.runs, results, strict=True):
            if not run.is_safe:
                run.general_waits.append((pending, pending.await_partition(result)))
        return results


def _set_results(pending: ProduceCall, form: ProduceForm, results: list[PartitionProduceResponse]) -> None:
    """Give a converted request the results of all its batches. Those that it awaits may still fail."""
    topic = TopicProduceResponse(name=form.name, topic_id=form.topic_id, partition_responses=tuple(results))
    pending.topics.append(topic)
    pending.is_appending = False
