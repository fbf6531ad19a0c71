"""These walkthroughs check the state at the share coordinator, through the APIs that brokers use among themselves."""

from functools import partial
from typing import Any, Final

import attrs

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.types import UNCHOSEN_IN_NEW_TOPIC
from odradek.core.wire import share_state as wire
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.share_session import OPENING, Acknowledgement
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    RESET,
    SHARE_COORDINATOR,
    TOPIC,
    QueueClient,
    SessionClient,
    offsets_reset,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

INITIALIZE: Final = wire.InitializeShareGroupStateRequest
READ: Final = wire.ReadShareGroupStateRequest
WRITE: Final = wire.WriteShareGroupStateRequest
DELETE: Final = wire.DeleteShareGroupStateRequest
SUMMARIZE: Final = wire.ReadShareGroupStateSummaryRequest
AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED = 0, 2, 3, 4
"""The delivery states that are stored."""
MEANINGLESS_START: Final = UNCHOSEN_IN_NEW_TOPIC - 1
"""The highest start offset that has no meaning of its own, and so counts as -1."""
SWEEP_MS: Final = 300_000
"""The state of a deleted topic is deleted within this time."""
BUDGET_BYTES: Final = 10_000
RANGES_FREE: Final = 16
"""An existing state may have this many ranges even if `limits.shares.bytes` is used up."""


def state_request(client: QueueClient, kind: type[Any], **fields: Any) -> Any:
    """Build a request about one share partition, by default about `JOBS` as `GROUP` reads it."""
    return filled(kind, 0, **{"group_id": GROUP, "topic_id": client.topic_id, "state_batches": (), **fields})


def state_batch(first: int, last: int, state: int, deliveries: int) -> wire.WriteShareGroupStateRequestStateBatch:
    return wire.WriteShareGroupStateRequestStateBatch(
        first_offset=first, last_offset=last, delivery_state=state, delivery_count=deliveries
    )


@attrs.define
class StateModel:
    """The stored state of one share partition."""

    state_epoch: int
    start: int
    leader_epoch: int = -1
    records: dict[int, tuple[int, int]] = attrs.Factory(dict)
    """The delivery count and the delivery state of each offset."""

    def merge(self, entry: wire.WriteShareGroupStateRequestPartitionData) -> None:
        """Apply a write. The higher delivery count wins, and then the higher state."""
        self.start = max(self.start, entry.start_offset)
        for batch in entry.state_batches:
            written = (batch.delivery_count, batch.delivery_state)
            for offset in range(batch.first_offset, batch.last_offset + 1):
                self.records[offset] = max(written, self.records.get(offset, written))
        self.records = {offset: self.records[offset] for offset in sorted(self.records) if offset >= self.start}

    def batches(self) -> tuple[wire.ReadShareGroupStateResponseStateBatch, ...]:
        batches = []
        for offset, (count, state) in self.records.items():
            if self.records.get(offset - 1) != (count, state):
                kind = wire.ReadShareGroupStateResponseStateBatch
                batches.append(kind(first_offset=offset, delivery_state=state, delivery_count=count))
            batches[-1].last_offset = offset
        return tuple(batches)


class CoordinatorModel:
    """The states of the group `GROUP`, and the operations that compare a share coordinator with them."""

    def __init__(self, client: QueueClient) -> None:
        self.client = client
        self.sandbox = client.sandbox
        self.states: dict[int, StateModel] = {}
        """The state of each partition that has one, by index."""

    def change(self, kind: type[Any], index: int) -> None:
        """Send a request whose epochs and offsets are at or beside the stored ones."""
        rng = self.sandbox.rng
        stored = self.states.get(index, StateModel(1, 0))
        firsts = [max(0, stored.start + rng.randint(-2, 10)) for _ in range(rng.randrange(4))]
        states = (AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED)
        request = state_request(
            self.client,
            kind,
            partition=index,
            state_epoch=max(1, stored.state_epoch + rng.choice((-1, 0, 0, 0, 0, 1))),
            leader_epoch=max(0, stored.leader_epoch + rng.choice((-1, 0, 0, 0, 1))),
            start_offset=rng.choice((MEANINGLESS_START, -1, 0, stored.start + 1, stored.start + 2)),
            state_batches=tuple(
                state_batch(first, first + rng.randrange(4), rng.choice(states), rng.randrange(3)) for first in firsts
            ),
        )
        promised = self._applied(kind, request.topics[0].partitions[0])
        self.sandbox.expect(f"the error for {request}", ErrorCode(self.result(request).error_code), promised)

    def check(self, index: int) -> None:
        """Compare the summary and the whole state of a partition. A read without a leader epoch changes nothing."""
        stored = self.states.get(index, StateModel(0, -1, 0))
        finished = sum(state in (ACKNOWLEDGED, ARCHIVED) for _, state in stored.records.values())
        shared: dict[str, Any] = {"partition": index, "state_epoch": stored.state_epoch, "start_offset": stored.start}
        summary = wire.ReadShareGroupStateSummaryResponsePartitionResult(
            leader_epoch=stored.leader_epoch, delivery_complete_count=finished if stored.start >= 0 else -1, **shared
        )
        self.sandbox.expect("the summary", self.result(state_request(self.client, SUMMARIZE, partition=index)), summary)
        if index in self.states:
            actual = self.result(state_request(self.client, READ, partition=index, leader_epoch=-1))
            whole = wire.ReadShareGroupStateResponsePartitionResult(state_batches=stored.batches(), **shared)
            self.sandbox.expect("the stored state", actual, whole)

    def result(self, request: Any) -> Any:
        return self.client.once(request, SHARE_COORDINATOR).results[0].partitions[0]

    def _applied(self, kind: type[Any], entry: Any) -> ErrorCode:
        stored = self.states.get(entry.partition)
        if kind is DELETE:
            self.states.pop(entry.partition, None)
        elif kind is INITIALIZE:
            if stored and entry.start_offset >= 0 and entry.state_epoch < stored.state_epoch:
                return ErrorCode.FENCED_STATE_EPOCH
            if stored is None or entry.start_offset >= 0:
                self.states[entry.partition] = StateModel(entry.state_epoch, max(-1, entry.start_offset))
        elif stored is None:
            return ErrorCode.INVALID_REQUEST
        elif entry.leader_epoch < stored.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        elif kind is WRITE and (stored.leader_epoch < 0 or entry.state_epoch != stored.state_epoch):
            return ErrorCode.FENCED_STATE_EPOCH
        else:
            stored.leader_epoch = entry.leader_epoch
            if kind is WRITE:
                stored.merge(entry)
        return ErrorCode.NONE


def share_state_follows_model(sandbox: Sandbox) -> None:
    """Writes are merged into the state, epochs fence them, and a crash changes nothing. A refused request leaves no
    trace. The memory of the states is bounded, and is free five minutes after their topic is deleted."""
    limits = {
        "shard_history_min": 10,
        "shard_work_per_step": sandbox.rng.randint(1, 3),
        "share_bytes_total": BUDGET_BYTES,
    }
    rare_timers = {"log.retention.check.interval.ms": SWEEP_MS, "log.cleaner.backoff.ms": SWEEP_MS}
    client = QueueClient(sandbox, {}, rare_timers, nodes=1, partitions=2, limits=limits)
    model = CoordinatorModel(client)
    for kind in (DELETE, READ, WRITE, INITIALIZE, WRITE, READ):
        for index in range(2):
            model.change(kind, index)
    for kind in sandbox.rng.choices((WRITE, READ, INITIALIZE, DELETE), (30, 10, 10, 1), k=70):
        index = sandbox.rng.randrange(2)
        model.change(kind, index)
        model.check(index)
    for kind in (INITIALIZE, READ):
        model.change(kind, 0)
    _check_refusals(model)
    model.check(0)
    client.cluster.crash()
    client.succeed(state_request(client, SUMMARIZE), SHARE_COORDINATOR)
    for index in range(2):
        model.check(index)
    _check_memory(client)


def _check_refusals(model: CoordinatorModel) -> None:
    client = model.client
    invalid_batches = [(-1, 0, AVAILABLE, 1), (5, 4, AVAILABLE, 1), (5, 5, -1, 1), (5, 5, 5, 1), (5, 5, AVAILABLE, -1)]
    mistakes: list[tuple[dict[str, Any], ErrorCode]] = [
        ({"group_id": ""}, ErrorCode.INVALID_REQUEST),
        ({"partition": -1}, ErrorCode.INVALID_REQUEST),
        ({"partition": 2}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ({"topic_id": b"no topic has it."}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
    ]
    for kind in (INITIALIZE, READ, WRITE, DELETE, SUMMARIZE):
        model.sandbox.expect("the results of an empty request", client.once(kind(group_id=GROUP)).results, ())
        for fields, error in mistakes:
            result = model.result(state_request(client, kind, **fields))
            model.sandbox.expect(f"the error for {kind.__name__} with {fields}", result.error_code, error)
    client.succeed(state_request(client, SUMMARIZE, group_id="g" * 32_767))
    write = partial(state_request, client, WRITE, state_epoch=-1, leader_epoch=-1, start_offset=1000)
    for batch in invalid_batches:
        client.refused(ErrorCode.INVALID_REQUEST, write(state_batches=(state_batch(*batch),)))
    client.configure(SHARE_COORDINATOR[0], {"segment.bytes": 1024})
    too_long = "g" * 1024
    client.refused(ErrorCode.UNKNOWN_SERVER_ERROR, state_request(client, INITIALIZE, group_id=too_long))
    client.refused(ErrorCode.INVALID_REQUEST, state_request(client, READ, group_id=too_long))
    client.configure(SHARE_COORDINATOR[0], {"segment.bytes": 1 << 20})

    reset = state_request(client, INITIALIZE, group_id="other", start_offset=0)
    Connections(client.cluster).succeed(reset)
    client.succeed(state_request(client, INITIALIZE, group_id="other", start_offset=-1))
    client.dropped(reset, SHARE_COORDINATOR)
    earlier = state_request(client, INITIALIZE, group_id="other", start_offset=0, state_epoch=-1)
    client.refused(ErrorCode.FENCED_STATE_EPOCH, earlier)


def _check_memory(client: QueueClient) -> None:
    sandbox = client.sandbox
    used_bytes = partial(client.cluster.metric, "odradek_limit_used", setting="limits.shares.bytes")
    client.create_topic("kept")
    before_bytes = used_bytes()
    client.succeed(offsets_reset(GROUP, {("kept", 0): 0}), GROUP_COORDINATOR)
    kept_bytes = used_bytes() - before_bytes
    sandbox.require(kept_bytes > 0, "a state uses no memory")
    for number in range(int((BUDGET_BYTES - used_bytes()) // kept_bytes)):
        client.succeed(state_request(client, INITIALIZE, group_id=str(number).zfill(len(GROUP))))
    client.refused(ErrorCode.POLICY_VIOLATION, offsets_reset("one too many", {JOBS: 0}), GROUP_COORDINATOR)
    client.succeed(state_request(client, READ, group_id="other"))
    batches = tuple(state_batch(2 * at, 2 * at, AVAILABLE, 1) for at in range(RANGES_FREE + 1))
    client.refused(ErrorCode.POLICY_VIOLATION, state_request(client, WRITE, group_id="other", state_batches=batches))
    client.succeed(state_request(client, WRITE, group_id="other", state_batches=batches[1:]))
    client.delete_topic(TOPIC)
    if sandbox.happens():
        client.cluster.crash()
    sandbox.sleep(SWEEP_MS + 1000)
    sandbox.expect("the bytes after a topic was deleted", used_bytes(), kept_bytes)
    client.cluster.crash()
    sandbox.expect("the position in the other topic", client.share_position(GROUP, ("kept", 0)), (0, 0))
    sandbox.expect("the bytes after a restart", used_bytes(), kept_bytes)


def lost_state_skips_no_record(sandbox: Sandbox) -> None:
    """A group whose state is lost begins at offset 0. If the log has lost finished records, the group goes back to the
    first lost offset. A leader whose state was reset, or was read by a newer leader, confirms no acknowledgement."""
    client = QueueClient(sandbox, {RESET: "latest"}, nodes=1, partitions=1)
    cluster = client.cluster
    client.produce(JOBS, 3)
    session = SessionClient(client, "session")
    session.acknowledge(session.fetch())
    session.close()
    client.succeed(state_request(client, DELETE))
    session.send_fetch(0, max_wait_ms=300)
    session.expect("a fetch without a state", {0: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})
    worker = client.worker("worker")
    sandbox.sleep(100)
    worker.join().leave()
    sandbox.expect("the records after the loss of the state", list(session.fetch(max_wait_ms=1000)), [0, 1, 2])
    session.acknowledge(range(3))

    # The state claims more finished records than the log has, as it does if a power cut loses records.
    for lost, new in ((0, 2), (1, 3), (3, 1)):
        session.close()
        client.succeed(
            state_request(client, WRITE, state_epoch=-1, leader_epoch=-1, start_offset=client.offset(JOBS) + lost)
        )
        host = cluster.hosts[cluster.leader(JOBS)]
        host.power(0)
        host.skew_ms += sandbox.now_ms - host.now.wall  # A power cut sets a simulated clock back.
        cluster.start()
        offsets = [record.offset for record in client.produce(JOBS, new)]
        sandbox.expect(f"the records after {lost} were lost", list(session.fetch(max_wait_ms=1000)), offsets)
        session.acknowledge(offsets)
    client.worker("worker").leave()
    sandbox.expect("the warnings of lost records", len(cluster.logged("the state of a share partition is beyond")), 2)
    sandbox.expect("the warnings of lost states", len(cluster.logged("the state of a share partition is lost")), 1)
    sandbox.expect("the warnings of outages", cluster.logged("share coordinator not usable"), [])

    (record,) = client.produce(JOBS)
    reset = offsets_reset(GROUP, {JOBS: record.offset})
    session.fetch()
    client.succeed(reset)
    session.session_epoch = OPENING
    for fencing in (reset, state_request(client, DELETE), state_request(client, READ, leader_epoch=99)):
        sandbox.expect("the records after a reset", session.fetch(), {record.offset: 1})
        client.succeed(fencing)
        with sandbox.takes("a fenced acknowledgement", 0):
            session.send(session.acknowledge_request({0: [Acknowledgement(record.offset, record.offset)]}), JOBS)
            session.expect(f"an acknowledgement after {fencing}", {0: ErrorCode.NOT_LEADER_OR_FOLLOWER})
        if isinstance(fencing, DELETE):
            client.succeed(reset)
    session.send_fetch(max_wait_ms=1000)
    session.expect("a fetch from a deposed leader", {0: ErrorCode.NOT_LEADER_OR_FOLLOWER})
    _check_chosen_starts(client)


def _check_chosen_starts(client: QueueClient) -> None:
    """A state without a start offset gets one at the first fetch, and stores it before any acknowledgement."""
    client.sandbox.sleep(3000)
    (newest,) = client.produce(JOBS)
    end = newest.offset + 1
    starts = {"latest": end, "by_duration:PT1H": 0, "by_duration:PT2S": newest.offset, "by_duration:PT0S": end}
    for number, (reset, start) in enumerate(starts.items()):
        group = f"group{number}"
        client.configure(group, {RESET: reset}, GROUP_RESOURCE)
        client.succeed(state_request(client, INITIALIZE, group_id=group, start_offset=-1))
        acquired = SessionClient(client, "session", group).fetch()
        client.sandbox.expect(f"the first records with {reset}", list(acquired), list(range(start, end)))
        client.sandbox.expect(f"the position with {reset}", client.share_position(group, JOBS), (start, end - start))
