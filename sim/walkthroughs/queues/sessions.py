"""This walkthrough compares whole responses to ShareFetch and ShareAcknowledge with a model of share sessions.

The broker keeps ranges of records. The model keeps each record by itself, and predicts exactly which are acquired.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import accumulate, groupby, takewhile
from typing import Final

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.records.build import build
from odradek.core.wire.share import ShareFetchRequest
from odradek.sim.clients.scripted.share_session import (
    ACCEPT,
    CLOSING,
    GAP,
    OPENING,
    REJECT,
    RELEASE,
    RENEW,
    Acknowledgement,
    Acknowledgements,
)
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    LIMIT,
    NO_RECORDS,
    NOT_HELD,
    SHARE_COORDINATOR,
    TOPIC,
    PartitionResult,
    QueueClient,
    SessionClient,
)
from odradek.sim.walkthroughs.queues.stored_state import (
    ACKNOWLEDGED,
    ARCHIVED,
    AVAILABLE,
    READ,
    StateModel,
    state_request,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

PARTITIONS: Final = 3
COUNTERS: Final = {
    ACCEPT: "records_accepted_total",
    RELEASE: "records_released_total",
    REJECT: "records_rejected_total",
    RENEW: "locks_renewed_total",
}


@attrs.define
class Job:
    """An unfinished record."""

    offset: int
    deliveries: int = 0
    holder: str = ""
    """The member that has the lock; empty if the record is available."""
    first_delivery: range = range(0)
    """The offsets that had their first delivery together with this one."""


class PartitionModel:
    """The records of one share partition, whose delivery limit is `limit`."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.end = 0
        self.delivered_end = 0
        """The first offset that was never delivered."""
        self.jobs: dict[int, Job] = {}
        self.outcomes: dict[int, tuple[int, int]] = {}
        """The delivery count and the delivery state of each offset, as of the last delivery that has ended."""
        self.batch_bytes: dict[range, int] = {}
        """The size of each batch of the log, by its offsets."""

    def produced(self, count: int, size: int) -> None:
        offsets = range(self.end, self.end + count)
        self.batch_bytes[offsets] = size
        self.jobs |= {offset: Job(offset) for offset in offsets}
        self.end += count

    def held_by(self, member: str) -> list[int]:
        return [job.offset for job in self.jobs.values() if job.holder == member]

    def next_jobs(self, max_records: int, *, is_strict: bool) -> list[Job]:
        """Return the records that a fetch without a limit of bytes acquires."""
        available = [job for job in self.jobs.values() if not job.holder]
        if not available:
            return []
        first, *others = available
        half = max(2, (self.limit + 1) // 2)
        if first.deliveries >= half:
            if first.deliveries == self.limit - 1:
                return [first]
            portion = max(1, len(first.first_delivery) // 2 ** (first.deliveries - half + 1))
            beside = takewhile(
                lambda job: job.offset in first.first_delivery and job.deliveries < self.limit - 1, others
            )
            return [first, *beside][: min(portion, max_records)]
        jobs = list(takewhile(lambda job: job.deliveries < half, available))[:max_records]
        if is_strict or jobs[-1].deliveries:
            return jobs
        return [job for job in available if job.offset < self.batches_of(jobs)[-1].stop]

    def batches_of(self, jobs: list[Job]) -> list[range]:
        """Return the batches of the log from the first of these records to the last."""
        return [batch for batch in self.batch_bytes if jobs[0].offset < batch.stop and batch.start <= jobs[-1].offset]

    def acquire(self, member: str, jobs: list[Job]) -> dict[int, int]:
        fresh = range(self.delivered_end, jobs[-1].offset + 1)
        self.delivered_end += len(fresh)
        for job in jobs:
            job.deliveries += 1
            job.holder = member
            job.first_delivery = job.first_delivery or fresh
        return {job.offset: job.deliveries for job in jobs}

    def error_for(self, member: str, batches: Sequence[Acknowledgement]) -> ErrorCode:
        has_records_in_flight = any(job.deliveries for job in self.jobs.values())
        for first, last, _ in batches:
            if first < self.delivered_end <= last and has_records_in_flight:
                return ErrorCode.INVALID_REQUEST
            if not set(range(first, last + 1)) <= set(self.held_by(member)):
                return NOT_HELD
        return ErrorCode.NONE

    def acknowledge(self, offset: int, kind: int) -> None:
        job = self.jobs[offset]
        if kind == RELEASE and job.deliveries < self.limit:
            job.holder = ""
            self.outcomes[offset] = (job.deliveries, AVAILABLE)
        elif kind != RENEW:
            del self.jobs[offset]
            self.outcomes[offset] = (job.deliveries, ACKNOWLEDGED if kind == ACCEPT else ARCHIVED)

    def stored(self) -> StateModel:
        """Return what the share coordinator must have, apart from the epochs. Adjacent finished records all have the
        highest of their outcomes."""
        start = min(self.jobs, default=self.end)
        outcomes: dict[int, tuple[int, int]] = {}
        for is_finished, offsets in groupby(range(start, self.end), lambda offset: offset not in self.jobs):
            run = {offset: self.outcomes[offset] for offset in offsets if offset in self.outcomes}
            outcomes |= dict.fromkeys(run, max(run.values())) if is_finished else run
        return StateModel(0, start, 0, outcomes)


class ModelSession(SessionClient):
    """A share session that knows what the broker must remember of it."""

    def __init__(self, client: QueueClient, member: str) -> None:
        super().__init__(client, member)
        self.order: list[int] = []
        """The partitions of the session, in the order in which they deliver."""
        self.fetched: set[int] = set()
        """The partitions that the session has fetched. Any other first needs a response of the share coordinator."""


class SessionsModel:
    """The share partitions of one node, and the operations that compare the node with them."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        limit = self.rng.choice((4, 4, 5, 6))
        limits = {"fetch_trust_ms": 60_000, "work_per_turn": self.rng.choice((48, 10_000))}
        self.client = QueueClient(sandbox, {LIMIT: limit}, nodes=1, partitions=PARTITIONS, limits=limits)
        self.partitions = [PartitionModel(limit) for _ in range(PARTITIONS)]
        self.sessions = [ModelSession(self.client, member) for member in "ab"]
        self.counters: Counter[str] = Counter()
        idle = SessionClient(self.client, "idle")  # Its session keeps the share partitions in memory.
        written_before = self._committed_writes()
        idle.send_fetch(*range(PARTITIONS))
        idle.expect("the records of empty partitions", {})
        self.client.configure_group({"share.isolation.level": "read_uncommitted"})
        idle.fetch(max_wait_ms=50)
        sandbox.expect(
            "the states stored for the leader's epoch", self._committed_writes() - written_before, PARTITIONS
        )

    def refill(self) -> None:
        for index, partition in enumerate(self.partitions):
            while len(partition.jobs) < 5 * (index + 1):
                records = self.client.new_records(self.rng.choice((1, 2, 4, 8)))
                self.client.append((TOPIC, index), records)
                partition.produced(len(records), len(build(records)))

    def fetch(self, session: ModelSession) -> None:
        """Send a ShareFetch that also acknowledges records, and changes the partitions of the session."""
        rng = self.rng
        named = self._draw_acknowledgements(session, renews=False)
        forgotten = rng.sample(range(PARTITIONS), rng.choice((0, 0, 1)))
        sizes = rng.choices(list(self.partitions[-1].batch_bytes.values()), k=2)
        request = session.fetch_request(
            named,
            forgotten,
            max_records=rng.choice((1, 2, 4, 8, 500, 500)),
            max_bytes=rng.choice((1, sizes[0], sum(sizes), sum(sizes) - 1, 1 << 20, 1 << 20, 1 << 20)),
            share_acquire_mode=rng.randrange(2),
        )
        written_before = self._committed_writes()
        session.send(request, JOBS, 2 if request.share_acquire_mode else rng.randint(1, 2))
        results = session.results()
        session.order = [index for index in dict.fromkeys([*session.order, *named]) if index not in forgotten]
        promised = self._acknowledged(session, named)
        changed = [index for index, batches in named.items() if batches and not promised[index].acknowledge_error]
        self.sandbox.expect(
            "the states stored before the response", self._committed_writes() - written_before, len(changed)
        )
        for index, acquired in self._acquired(session, request).items():
            promised[index] = promised.get(index, PartitionResult())._replace(acquired=acquired)
        self.sandbox.expect(f"the response to {request}", sorted(results.items()), sorted(promised.items()))
        session.fetched.update(session.order)

    def acknowledge(self, session: ModelSession) -> None:
        """Acknowledge records without fetching. Some of these requests renew locks, or close the session."""
        renews = self.sandbox.happens(0.3)
        closes = self.sandbox.happens(0.15)
        named = self._draw_acknowledgements(session, renews=renews)
        if closes:
            session.session_epoch = CLOSING
        if self.sandbox.happens():
            session.send(session.acknowledge_request(named, is_renew_ack=renews), JOBS)
        else:
            fields = {"max_wait_ms": 1000} if closes and not renews else NO_RECORDS
            session.send(session.fetch_request(named, (), is_renew_ack=renews, **fields), JOBS)
            session.order += [index for index in named if index not in session.order]
        self.sandbox.expect(f"the results of {named}", session.results(), self._acknowledged(session, named))
        if closes:
            self._ended(session)

    def disconnect(self, session: ModelSession) -> None:
        session.close()
        self.counters["sessions_lost_total"] += 1
        self._ended(session)

    def reopen(self, session: ModelSession) -> None:
        """Open a new session. If it replaces one, the member keeps its locks."""
        session.session_epoch = OPENING
        session.order.clear()
        session.fetched.clear()
        self.fetch(session)

    def check_positions_and_metrics(self) -> None:
        for index, partition in enumerate(self.partitions):
            promised = (min(partition.jobs, default=partition.end), len(partition.jobs))
            self.sandbox.expect("START-OFFSET and LAG", self.client.share_position(GROUP, (TOPIC, index)), promised)
            response = self.client.succeed(state_request(self.client, READ, partition=index))
            stored = response.results[0].partitions[0].state_batches
            self.sandbox.expect("the stored ranges", list(stored), list(partition.stored().batches()))
        self.client.expect_metrics(
            sessions=1 + sum(session.session_epoch != OPENING for session in self.sessions),
            partitions=PARTITIONS,
            partitions_stalled=0,
            records_in_flight=sum(job.deliveries > 0 for model in self.partitions for job in model.jobs.values()),
            **self.counters,
        )

    def _committed_writes(self) -> int:
        """Return the high watermark of the share coordinator's log, without letting time pass."""
        (node,) = self.client.cluster.running.values()
        return node.broker.leader_of(*SHARE_COORDINATOR).high_watermark

    def _ended(self, session: ModelSession) -> None:
        for partition in self.partitions:
            for offset in partition.held_by(session.name):
                partition.acknowledge(offset, RELEASE)

    def _draw_acknowledgements(self, session: ModelSession, *, renews: bool) -> Acknowledgements:
        """Draw the partitions of a request, and batches for them. A few batches reach beyond the member's locks."""
        rng = self.rng
        kinds = [GAP, ACCEPT, REJECT] + [RELEASE] * 12 + [RENEW] * 10 * renews
        named: dict[int, list[Acknowledgement]] = {}
        for index in rng.sample(range(PARTITIONS), rng.randint(1, PARTITIONS)):
            batches = named[index] = []
            held = [] if session.session_epoch == OPENING else self.partitions[index].held_by(session.name)
            while held:
                run = [offset for at, offset in enumerate(held[: rng.randint(1, 6)]) if offset == held[0] + at]
                del held[: len(run)]
                if self.sandbox.happens(0.8):
                    types = rng.choices(kinds, k=rng.choice((1, len(run))))
                    batches.append(Acknowledgement(run[0], run[-1], tuple(types)))
            if batches and self.sandbox.happens(0.15):
                first, last, _ = batches[-1]
                beyond = max(last + 1, self.partitions[index].delivered_end)
                batches[-1] = rng.choice((Acknowledgement(first, last + 1), Acknowledgement(beyond, beyond)))
        return named

    def _acknowledged(self, session: ModelSession, named: Acknowledgements) -> dict[int, PartitionResult]:
        """Apply all acknowledgements of a partition to the model, or none, and return the promised results."""
        results = {}
        for index, batches in named.items():
            error = self.partitions[index].error_for(session.name, batches)
            results[index] = PartitionResult(acknowledge_error=error)
            if error:
                continue
            for first, last, types in batches:
                for offset in range(first, last + 1):
                    kind = types[(offset - first) % len(types)]
                    self.partitions[index].acknowledge(offset, kind)
                    if kind != GAP:
                        self.counters[COUNTERS[kind]] += 1
        return results

    def _acquired(self, session: ModelSession, request: ShareFetchRequest) -> dict[int, dict[int, int]]:
        """Apply a fetch to the model, check the batches that it got, and return the promised delivery counts."""
        records_left = request.max_records
        bytes_left = request.max_bytes
        acquired: dict[int, dict[int, int]] = {}
        for index in list(session.order):
            partition = self.partitions[index]
            was_too_late = index not in session.fetched and session.received.keys() == acquired.keys()
            if records_left <= 0 or (acquired and was_too_late):
                break
            if not (jobs := partition.next_jobs(records_left, is_strict=bool(request.share_acquire_mode))):
                continue
            batches = partition.batches_of(jobs)
            totals = list(accumulate(partition.batch_bytes[batch] for batch in batches))
            fitting = max(sum(total <= bytes_left for total in totals), 0 if acquired else 1)
            if not fitting:
                continue
            offsets = [offset for batch in batches[:fitting] for offset in batch]
            self.sandbox.expect(f"the records of partition {index} for {request}", session.received.get(index), offsets)
            acquired[index] = partition.acquire(session.name, [job for job in jobs if job.offset in offsets])
            records_left -= len(acquired[index])
            bytes_left -= totals[fitting - 1]
            self.counters["records_delivered_total"] += len(acquired[index])
            session.order.remove(index)
            session.order.append(index)
        return acquired


def share_sessions_follow_model(sandbox: Sandbox) -> None:
    """A fetch acquires exactly the records that its limits and their delivery counts allow, and the partitions of a
    session take turns. Acknowledgements of a partition take effect together or not at all. The metrics count all."""
    model = SessionsModel(sandbox)
    operations = [model.fetch] * 20 + [model.acknowledge] * 8 + [model.reopen, model.disconnect]
    for _ in range(4):
        for _ in range(35):
            model.refill()
            session = sandbox.rng.choice(model.sessions)
            operation = model.reopen if session.session_epoch == OPENING else sandbox.rng.choice(operations)
            with sandbox.takes("a request that need not wait", 0, 100):
                operation(session)
            model.client.expect_no_waiters()
            sandbox.sleep(20)
        model.check_positions_and_metrics()
