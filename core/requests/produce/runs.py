"""This module lets Produce requests for one partition that arrive in the same step wait together, as a run.

A run has one timeout and one entry in its leader's queue of waiters.  It belongs to the fast path
(`single_partition.py`), and builds only successful responses.  For any other outcome its requests are handed to the
general path (`general.py`).

Invariant: the batches of a run are in one `Append`, so a full disk rejects all of them or none.  No request gets a
success before the last record of the run is as safe as their common `acks` requires.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.log.producers.producers import Duplicate
from odradek.core.replica.leader import Leader, Wait
from odradek.core.requests.produce.general import SOLE_REPLICA_TIMEOUT_MS_MIN, ProduceCall
from odradek.core.types import MS, Now, Offset
from odradek.core.wire.produce import PartitionProduceResponse, TopicProduceResponse
from odradek.core.wire.produce_form import ProduceForm

RUN_BYTES_MAX: Final = 256 << 10
"""The most bytes in a run, a group of Produce requests for one partition that are acknowledged together. This is less
than a follower fetches at once, so the earliest request of a run seldom has to wait for a second fetch that carries the
later ones."""


class ProduceRun:
    """A run is a group of Produce requests for one partition, with the same `acks` and timeout, that wait together for
    their acknowledgement.

    The one object serves as the `Waiter` at the partition's leader, as the timer, and as the `Parked` entry of each
    waiting request. A request that is no longer parked has lost its connection.
    """

    __slots__ = ("abandoned", "acks", "broker", "calls", "leader", "size", "staged", "start", "timeout_ms", "upto")

    def __init__(self, broker: Broker, leader: Leader, call: Call, form: ProduceForm, got: Offset | Duplicate) -> None:
        """Begin a run with one call. `got` is the result of `Log.stage`; a duplicate batch gets a run of its own, which
        waits for the records of its first attempt."""
        log = leader.log
        self.broker = broker
        self.leader = leader
        self.acks: int = call.body.acks
        self.timeout_ms: int = call.body.timeout_ms
        self.start = log.earliest
        """The log start offset for the responses."""
        self.size = call.size
        self.abandoned = 0
        """The number of calls whose connections have closed."""
        self.staged: list[memoryview] | None
        """The log's list of batches that are accepted but not yet written, which includes the batches of these
        requests. More requests may join this group only while the log still collects batches in the same list."""
        if isinstance(got, int):
            first, self.upto, self.staged = got, log.end, log.staged
        else:
            first, self.upto, self.staged = got.first, got.last + 1, None
        self.calls = [(call, form, first)]
        """The waiting Produce requests, each with the template from which its response is built (`ProduceForm`) and the
        base offset of its batch."""
        broker.parked[call] = self

    def try_add(self, call: Call, form: ProduceForm, got: Offset | Duplicate) -> bool:
        """Add the call whose batch the log staged last to this run. Returns False if the call cannot join and needs a
        run of its own."""
        log, body, size = self.leader.log, call.body, self.size + call.size
        if log.staged is not self.staged or size > RUN_BYTES_MAX or not isinstance(got, int):
            return False
        if body.acks != self.acks or body.timeout_ms != self.timeout_ms:
            return False

        self.size = size
        self.upto = log.end
        self.calls.append((call, form, got))
        self.broker.parked[call] = self
        return True

    def begin(self, now: Now, out: Out) -> None:
        """Write all batches that the partition's log has collected, and begin to wait for their acknowledgement. It is
        called on the partition's last group of requests, once all requests that arrived together have been added."""
        self.leader.log.write_staged(out)
        self.wait(now, out)

    def wait(self, now: Now, out: Out) -> None:
        """Close the run to further calls, start its timeout, and wait for the leader."""
        self.staged = None
        if self.acks == -1:
            least_ms = SOLE_REPLICA_TIMEOUT_MS_MIN if self.leader.followers is None else 0
            self.broker.timers.set(self, now.mono + (self.timeout_ms if self.timeout_ms > least_ms else least_ms) * MS)
        self.leader.wait(self.acks, Wait(self.upto, self, 0), out)

    def reached(self, index: int, out: Out) -> None:
        """The records are as safe as `acks` requires: respond to all calls."""
        parked, partition, start = self.broker.parked, self.leader.partition[1], self.start
        for call, form, first in self._end():
            if call.response_hooks:
                self._general(call, form, first).reached(0, out)
            else:
                del parked[call]
                session = call.session
                session.waited = True
                session.finish(call, (form.success(call.correlation_id, partition, first, start),), out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Fail all calls with `code`, because their records may not be kept."""
        for call, form, first in self._end():
            self._general(call, form, first).lost(0, code, out)

    def expire(self, now: Now, out: Out) -> None:
        """Fail all calls with REQUEST_TIMED_OUT, because their timeout has passed."""
        for call, form, first in self._end():
            self._general(call, form, first).expire(now, out)

    def abandon(self, out: Out) -> None:
        """Count a call whose connection has closed, and stop waiting if it was the last. Its records stay."""
        self.abandoned += 1
        if self.abandoned == len(self.calls):
            self._end()

    def _end(self) -> list[tuple[Call, ProduceForm, Offset]]:
        """End the run, and return the calls that still need a response."""
        calls, self.calls = self.calls, []
        self.broker.timers.cancel(self)
        return [entry for entry in calls if entry[0] in self.broker.parked] if self.abandoned else calls

    def _general(self, call: Call, form: ProduceForm, first: Offset) -> ProduceCall:
        """Convert one request of this fast-path group into an ordinary `ProduceCall` that awaits its one partition,
        because only that class can build error responses. `first` is the base offset of the request's batch."""
        partition = self.leader.partition.partition
        result = PartitionProduceResponse(index=partition, base_offset=first, log_start_offset=self.start)
        topic = TopicProduceResponse(name=form.name, topic_id=form.topic_id, partition_responses=(result,))
        pending = ProduceCall(self.broker, call, self.acks)
        pending.topics.append(topic)
        pending.await_partition(result)
        pending.open = False
        return pending
