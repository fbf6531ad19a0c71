"""These walkthroughs check the real leader of a partition, whose followers and controller are scripted."""

from typing import Any, Final

from odradek.core.base.notes import REPLICA_CUT
from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record, build
from odradek.core.types import MS
from odradek.core.wire.brokers import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from odradek.core.wire.fetch import EpochEndOffset, FetchRequest, ReplicaState
from odradek.core.wire.placement import AlterPartitionRequest, AlterPartitionResponse
from odradek.sim.clients import messages
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.kafka_numbers import (
    ACKS_ALL,
    CONSUMER,
    FETCH_SESSIONS_SINCE,
    LIST_OFFSETS_HIGHEST,
    NO_EPOCH,
    NO_LEADER,
)
from odradek.sim.walkthroughs.replication.peers import (
    NEVER_MS,
    NODE,
    SOON_MS,
    Caller,
    Incoming,
    expect_delay,
    expect_error,
    first_error,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_controller import (
    BROKER_EPOCH,
    BROKERS,
    OTHER_RACK,
    TOPIC,
    TOPIC_ID,
    ScriptedController,
    fencing,
    partition_change,
    topic_setting,
)
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    ScriptedLog,
    batch_of,
    fetch_response,
    message,
    metadata_fetch,
    result_of,
    with_error,
)
from odradek.sim.walkthroughs.requests.offsets import EARLIEST_LOCAL, ISOLATION_SINCE, MAX_TIMESTAMP, SPECIAL_SINCE
from odradek.sim.walkthroughs.sandbox import Sandbox

PARTITION: Final = (TOPIC, 0)
FOLLOWER, OTHER_FOLLOWER = BROKERS
"""The scripts disturb the first of these. The other one usually keeps up."""
STRANGER: Final = 7
"""A node id that no broker has."""
BEYOND_THE_END: Final = 99
LAG_MS: Final = 1000
RETRY_MS: Final = 50
"""The pause after an AlterPartition request has failed."""
CONFIRMATION_MS: Final = 1000
"""How long a fetch waits for the replicas to confirm their leader."""
CONFIRMATION_RETRY_MS: Final = 100
"""The pause before a leader asks a replica again that has not confirmed it."""
HEARTBEAT_RETRY_MS: Final = 100
"""The pause before a broker repeats a heartbeat whose response does not show it as live."""
FETCH_WAIT_MS: Final = 900
REBUILD_MS: Final = 20_000
"""How long a hanging disk keeps a replica from reading the state of its producers."""
OFFSET_NOT_AVAILABLE_SINCE: Final = 5
"""Earlier versions of ListOffsets get LEADER_NOT_AVAILABLE instead (KIP-207)."""


class LedPartition(ScriptedController):
    """A partition that the real broker leads, with the log and the metadata that it must have."""

    def __init__(self, sandbox: Sandbox, lag_ms: int = NEVER_MS) -> None:
        selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
        super().__init__(sandbox, {"replica.lag.time.max.ms": lag_ms, "replica.selector.class": selector})
        self.create_topic(NODE)
        self.log = ScriptedLog()
        self.isr = {NODE, *BROKERS}
        self.leader_epoch = 0
        self.partition_epoch = 0

    def produce_request(self, acks: int) -> Any:
        """Build a request for one more batch, and add that to the expected log."""
        values = [self.rng.randbytes(9)] * self.rng.randint(1, 2)
        self.log.extend(batch_of(values, self.log.end, self.leader_epoch, self.sandbox.now_ms))
        return messages.produce(
            PARTITION, batch_of(values, offset=0, epoch=NO_EPOCH, now_ms=self.sandbox.now_ms), acks, TOPIC_ID, NEVER_MS
        )

    def append(self) -> None:
        self.client.expect(self.produce_request(acks=1))
        self.sandbox.sleep(SOON_MS)

    def fetch_at(self, node: int, offset: int, broker_epoch: int = BROKER_EPOCH, **changes: Any) -> Any:
        state = None if node == CONSUMER else ReplicaState(replica_id=node, replica_epoch=broker_epoch)
        fields = {"topic_id": TOPIC_ID, "replica_state": state, "log_start_offset": 0} | changes
        return metadata_fetch(
            node, self.leader_epoch, offset, self.log.epoch_before(offset) if offset else NO_EPOCH, **fields
        )

    def catch_up(self, *nodes: int, **changes: Any) -> None:
        for node in nodes:
            self.client.expect(self.fetch_at(node, self.log.end, **changes))

    def expect_proposal(self, isr: set[int], ms: int = RETRY_MS + SOON_MS) -> Incoming:
        request = self.take(AlterPartitionRequest, ms)
        proposed = result_of(request.body)
        members = sorted(member.broker_id for member in proposed.new_isr_with_epochs)
        shown = (members, proposed.leader_epoch, proposed.partition_epoch)
        self.sandbox.expect(
            "the proposed ISR and its epochs", shown, (sorted(isr), self.leader_epoch, self.partition_epoch)
        )
        for member in proposed.new_isr_with_epochs:
            epochs = (self.broker_epoch,) if member.broker_id == NODE else (BROKER_EPOCH, NO_EPOCH)
            self.sandbox.require(member.broker_epoch in epochs, f"an ISR is proposed with {member}")
        return request

    def respond(self, request: Incoming, error: ErrorCode = ErrorCode.NONE) -> None:
        state = {
            "isr": tuple(sorted(self.isr)),
            "leader_epoch": self.leader_epoch,
            "partition_epoch": self.partition_epoch,
        }
        request.respond(with_error(message(AlterPartitionResponse, topic_id=TOPIC_ID, error_code=error, **state)))

    def change_isr(self, isr: set[int], **fields: Any) -> Any:
        """Change the expected metadata, and return the record that announces that."""
        self.isr = isr
        self.partition_epoch += 1
        return partition_change(isr=tuple(sorted(isr)), **fields)

    def grant(self, isr: set[int], ms: int = SOON_MS) -> None:
        """Expect the proposal of this ISR, and commit it."""
        request = self.expect_proposal(isr, ms)
        record = self.change_isr(isr)
        self.respond(request)
        self.commit(record)


class ModelledPartition(LedPartition):
    """This adds a model of the high watermark and of the leader's proposals (KIP-497). No follower lags for long."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox)
        self.min_isr = 1
        self.high_watermark = 0
        self.fenced: set[int] = set()
        self.proposal: Incoming | None = None
        self.proposed: set[int] = set()
        self.producers: dict[Caller, int] = {}
        """The producers with `acks=all` that wait, each with the end offset of its batch."""
        self._forget_followers()

    def _forget_followers(self) -> None:
        self.epoch_start = self.log.end
        self.ends: dict[int, int] = {}
        self.ends_at_last_fetch: dict[int, int] = {}
        """Where the leader's log ended at the last fetch of each follower."""
        self.caught_up = set(self.isr)

    @property
    def is_under_min_isr(self) -> bool:
        return len(self.isr) < min(self.min_isr, 1 + len(BROKERS))

    def compare(self) -> None:
        """Derive the high watermark from the followers' fetches. Check the proposals, the producers and a consumer."""
        eligible = (self.caught_up & self.ends.keys()) - self.fenced
        awaited = (self.isr | eligible) - {NODE}
        if not self.is_under_min_isr:
            on_all = min((self.ends.get(node, 0) for node in awaited), default=self.log.end)
            self.high_watermark = max(self.high_watermark, on_all)
        joining = {
            node for node in eligible - self.isr if self.ends[node] >= max(self.high_watermark, self.epoch_start)
        }
        if joining and self.proposal is None:
            self.proposed = self.isr | joining
            self.proposal = self.expect_proposal(self.proposed)
        self.expect_none(AlterPartitionRequest)
        for producer, end in list(self.producers.items()):
            promised = [""] if end <= self.high_watermark else []
            if self.is_under_min_isr:
                promised = [ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND.name]
            self.sandbox.expect(
                f"the errors for the batch before {end}", [*map(errors_in, producer.responses)], promised
            )
            if promised:
                del self.producers[producer]
        self._consume()

    def _consume(self) -> None:
        """A consumer gets the committed records, or is sent to the most advanced in-sync follower of its rack."""
        offset = self.rng.choice([at for at in self.log.boundaries() if at <= self.high_watermark][-2:])
        rack = self.rng.choice(("", "rack1", "unknown", OTHER_RACK))
        result = result_of(self.client.expect(self.fetch_at(CONSUMER, offset, rack_id=rack)))
        near = {node: end for node, end in self.ends.items() if node in self.isr and rack == OTHER_RACK}
        best = [node for node, end in near.items() if end == max(near.values())] or [-1]
        named = result.preferred_read_replica
        self.sandbox.require(named in best, f"a consumer in the rack {rack!r} is sent to {named}, not to one of {best}")
        self.sandbox.expect("the high watermark", result.high_watermark, self.high_watermark)
        committed = b"" if near else self.log.read(offset, self.high_watermark)
        self.sandbox.expect("the records for a consumer", bytes(result.records), committed)

    def produce(self) -> None:
        """A batch with `acks=all` is refused while the ISR is too small. Otherwise its producer waits."""
        if self.is_under_min_isr:
            end = self.log.end
            self.client.expect(self.produce_request(ACKS_ALL), ErrorCode.NOT_ENOUGH_REPLICAS)
            self.log.truncate(end)
            self.append()
        else:
            producer = Caller(self.node, PORT)
            producer.send(self.produce_request(ACKS_ALL))
            self.producers[producer] = self.log.end

    def replicate(self) -> None:
        """A follower has caught up when it fetches from where the leader's log ended at its previous fetch."""
        node = self.rng.choice(BROKERS)
        least = self.ends.get(node, self.high_watermark if node in self.isr else 0)
        offset = self.ends[node] = self.rng.choice(self.log.boundaries(least)[-3:])
        if offset >= self.ends_at_last_fetch.get(node, self.log.end):
            self.caught_up.add(node)
        self.ends_at_last_fetch[node] = self.log.end
        result = result_of(self.client.expect(self.fetch_at(node, offset)))
        self.sandbox.expect("the records for a follower", bytes(result.records), self.log.read(offset))

    def fence_or_unfence(self) -> None:
        if self.fenced and self.sandbox.happens(0.8):
            node = self.rng.choice(sorted(self.fenced))
            self.fenced.remove(node)
            self.commit(fencing(node, is_fenced=False))
        else:
            node = self.rng.choice(BROKERS)
            self.fenced.add(node)
            self.commit(self.change_isr(self.isr - {node}), fencing(node, is_fenced=True))
            self._refuse_outdated_proposal()

    def _refuse_outdated_proposal(self) -> None:
        if self.proposal is not None:
            self.respond(
                self.proposal, self.rng.choice((ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.UNKNOWN_SERVER_ERROR))
            )
            self.proposal = None

    def accept_proposal(self) -> None:
        """The leader must act on the response, and not again on the metadata that follows."""
        if self.proposal is not None:
            record = self.change_isr(self.proposed)
            self.respond(self.proposal)
            self.proposal = None
            self.compare()
            self.commit(record)

    def change_min_isr(self) -> None:
        self.min_isr = self.rng.choice((1, 2, 2, 3, 4))
        self.commit(topic_setting("min.insync.replicas", self.min_isr))

    def begin_leader_epoch(self) -> None:
        """A new leader epoch fails the producers that wait, and voids what the leader knows of its followers."""
        self.leader_epoch += 1
        self.commit(self.change_isr(self.isr, leader=NODE))
        self._forget_followers()
        self._refuse_outdated_proposal()
        for producer in self.producers:
            expect_error(
                self.sandbox, "a batch of an earlier epoch", producer.receive(ms=0), ErrorCode.NOT_LEADER_OR_FOLLOWER
            )
        self.producers.clear()


def high_watermark_follows_the_model(sandbox: Sandbox) -> None:
    """A record is committed, acknowledged and shown to consumers exactly when a large enough ISR, and the followers
    that are about to join it, have it. A follower is proposed for the ISR as soon as it may join. A consumer is sent to
    the most advanced in-sync follower of its rack."""
    model = ModelledPartition(sandbox)
    weights = {
        model.produce: 22,
        model.replicate: 40,
        model.fence_or_unfence: 14,
        model.accept_proposal: 12,
        model.change_min_isr: 7,
        model.begin_leader_epoch: 5,
    }
    for operation in sandbox.rng.choices(list(weights), list(weights.values()), k=220):
        operation()
        model.compare()


def _send_fetches_that_do_not_count(led: LedPartition) -> None:
    """A fetch of a stranger, with a wrong epoch, or from a diverging log does not move the high watermark."""
    led.append()
    led.leader_epoch += 1
    led.commit(led.change_isr(led.isr, leader=NODE))
    led.append()
    led.catch_up(OTHER_FOLLOWER)
    end = led.log.end
    for request, error in (
        (led.fetch_at(NODE, end), ErrorCode.CLUSTER_AUTHORIZATION_FAILED),
        (led.fetch_at(STRANGER, end), ErrorCode.CLUSTER_AUTHORIZATION_FAILED),
        (led.fetch_at(FOLLOWER, end, BROKER_EPOCH - 1), ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (led.fetch_at(FOLLOWER, end, current_leader_epoch=NO_EPOCH), ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (led.fetch_at(FOLLOWER, end, current_leader_epoch=led.leader_epoch - 1), ErrorCode.FENCED_LEADER_EPOCH),
        (led.fetch_at(FOLLOWER, end, current_leader_epoch=led.leader_epoch + 1), ErrorCode.UNKNOWN_LEADER_EPOCH),
        (led.fetch_at(FOLLOWER, end, session_id=77, session_epoch=1), ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
        (led.fetch_at(FOLLOWER, end, last_fetched_epoch=led.leader_epoch + 1), ErrorCode.OFFSET_OUT_OF_RANGE),
        (led.fetch_at(FOLLOWER, end + 1, last_fetched_epoch=NO_EPOCH), ErrorCode.OFFSET_OUT_OF_RANGE),
    ):
        led.client.expect(request, error)
    # A response has a top-level error only in the versions with sessions.
    for version in (FETCH_SESSIONS_SINCE - 1, FETCH_SESSIONS_SINCE):
        refusal = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        response = led.client.expect(message(FetchRequest, version, replica_id=STRANGER, topic=TOPIC), refusal, version)
        led.sandbox.expect(
            "the top-level error", response.error_code, first_error((version == FETCH_SESSIONS_SINCE, refusal))
        )
    # If a follower has more records of an epoch than the leader, the response reports where that epoch ends.
    for offset, epoch in ((end, 0), (end + 1, 1)):
        result = result_of(led.client.expect(led.fetch_at(FOLLOWER, offset, last_fetched_epoch=epoch)))
        led.sandbox.expect("the end of a diverging epoch", result.diverging_epoch, led.log.end_of_epoch(epoch))
    _expect_high_watermark(led, offset=0)


def _expect_high_watermark(led: LedPartition, offset: int) -> None:
    result = result_of(led.client.expect(led.fetch_at(CONSUMER, offset=0)))
    led.sandbox.expect("the high watermark", result.high_watermark, offset)


def _refuse_proposals(led: LedPartition, isr: set[int]) -> None:
    """The leader repeats a proposal whose fate is open, and waits for the metadata if it has outdated epochs."""
    led.respond(led.expect_proposal(isr), ErrorCode.UNKNOWN_SERVER_ERROR)
    led.expect_none(AlterPartitionRequest)
    led.expect_proposal(isr).respond(AlterPartitionResponse(error_code=ErrorCode.NOT_CONTROLLER))
    led.expect_none(AlterPartitionRequest)
    led.expect_proposal(isr).disconnect()
    led.respond(led.expect_proposal(isr, 3 * RETRY_MS), ErrorCode.INELIGIBLE_REPLICA)
    led.respond(led.expect_proposal(isr, LAG_MS), ErrorCode.INVALID_UPDATE_VERSION)
    led.expect_none(AlterPartitionRequest, LAG_MS)
    led.commit(led.change_isr(led.isr))


def _isr_holds_who_keeps_up(sandbox: Sandbox) -> None:
    """A follower leaves the ISR when it has not caught up for `replica.lag.time.max.ms`, has lost its log, or has a
    full disk, and the high watermark waits for it until the controller agrees. A follower that is always one fetch
    behind stays. Invalid fetches do not count. A leader with a full disk hands over."""
    led = LedPartition(sandbox, LAG_MS)
    everyone = set(led.isr)
    _send_fetches_that_do_not_count(led)
    led.catch_up(*BROKERS)
    # A follower that is always one fetch behind stays in the ISR, although these rounds outlast `LAG_MS`.
    for _ in range(7):
        offset = led.log.end
        led.append()
        led.catch_up(OTHER_FOLLOWER)
        led.client.expect(led.fetch_at(FOLLOWER, offset))
        led.expect_none(AlterPartitionRequest, LAG_MS // 4)
    # A follower that has the whole log stays, however long it is silent.
    led.catch_up(FOLLOWER)
    led.expect_none(AlterPartitionRequest, 2 * LAG_MS)
    # A follower that lags is proposed for removal, and holds the high watermark back until that is committed.
    led.catch_up(*BROKERS)
    caught_up_ms = sandbox.now_ms
    committed = led.log.end
    led.append()
    led.catch_up(OTHER_FOLLOWER)
    led.peek(AlterPartitionRequest)
    expect_delay(sandbox, "the removal of a lagging follower", caught_up_ms, LAG_MS, LAG_MS * 3 // 2)
    _refuse_proposals(led, {NODE, OTHER_FOLLOWER})
    _expect_high_watermark(led, committed)
    led.grant({NODE, OTHER_FOLLOWER})
    _expect_high_watermark(led, led.log.end)

    # So is one that has lost its log, or that requests no bytes because its disk is full or its log is damaged.
    damaged = led.fetch_at(FOLLOWER, offset=0, partition_max_bytes=0)
    reports = (led.fetch_at(FOLLOWER, offset=0), led.fetch_at(FOLLOWER, committed, partition_max_bytes=0), damaged)
    for report in reports:
        led.catch_up(FOLLOWER)
        led.grant(everyone)
        result = result_of(led.client.expect(report, first_error((report is damaged, ErrorCode.REPLICA_NOT_AVAILABLE))))
        sandbox.expect(
            "whether a follower gets records", bool(result.records), result_of(report).partition_max_bytes > 0
        )
        led.grant({NODE, OTHER_FOLLOWER})
    # The leader lets a follower delete its damaged log only if that follower cannot be elected.
    for eligible in ((FOLLOWER,), ()):
        led.commit(led.change_isr(led.isr, eligible_leader_replicas=eligible))
        led.client.expect(damaged, first_error((eligible, ErrorCode.REPLICA_NOT_AVAILABLE)))
    changes = [led.node.metric(f"kafka_server_replicamanager_isr{kind}_total") for kind in ("shrinks", "expands")]
    sandbox.expect("the metrics of ISR changes", changes, [1 + len(reports), len(reports)])

    # A leader with a full disk names a successor as soon as enough other replicas could commit without it.
    led.commit(topic_setting("min.insync.replicas", 2))
    sandbox.sleep(LAG_MS)
    end = led.log.end
    led.node.host.disk.capacity = 0
    led.client.expect(led.produce_request(ACKS_ALL), ErrorCode.KAFKA_STORAGE_ERROR)
    led.expect_none(AlterPartitionRequest)  # One follower is too few to commit.
    led.client.expect(led.fetch_at(FOLLOWER, end))
    hand_over = led.expect_proposal({NODE, OTHER_FOLLOWER}).body.topics[0].partitions[0]
    sandbox.expect("the successor of a leader with a full disk", hand_over.successor, OTHER_FOLLOWER)


def _confirm(led: LedPartition, node: int, error: ErrorCode = ErrorCode.OFFSET_OUT_OF_RANGE) -> None:
    """Respond to the fetch by which the leader learns whether a replica knows a later epoch."""
    led.brokers[node].take(FetchRequest, 2 * CONFIRMATION_RETRY_MS).respond(
        fetch_response(NO_LEADER, NO_EPOCH, topic_id=TOPIC_ID, error_code=error)
    )


def _check_confirmations(led: LedPartition) -> None:
    """A fetch beyond the end waits for the word of each in-sync replica, but at most for `CONFIRMATION_MS`."""
    sandbox = led.sandbox
    reader = Caller(led.node, PORT)
    beyond = led.fetch_at(CONSUMER, BEYOND_THE_END, last_fetched_epoch=NO_EPOCH, current_leader_epoch=NO_EPOCH)
    for last_word, error in (
        (ErrorCode.UNKNOWN_LEADER_EPOCH, ErrorCode.OFFSET_OUT_OF_RANGE),
        (ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.NOT_LEADER_OR_FOLLOWER),
    ):
        reader.send(beyond)
        _confirm(led, FOLLOWER)
        _confirm(led, OTHER_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_ID)
        reader.expect_waiting("a fetch beyond the end of an unconfirmed leader", CONFIRMATION_RETRY_MS * 7 // 2)
        _confirm(led, OTHER_FOLLOWER, last_word)
        expect_error(sandbox, f"a fetch after a replica's {last_word.name}", reader.receive(SOON_MS), error)
        for peer in led.brokers.values():
            peer.expect_none(FetchRequest, 2 * CONFIRMATION_RETRY_MS)
    sent_ms = sandbox.now_ms
    reader.expect(beyond, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    expect_delay(sandbox, "the response of a leader whose replicas are silent", sent_ms, CONFIRMATION_MS)


def _leader_waits_for_its_replicas(sandbox: Sandbox) -> None:
    """A leader reports an offset as out of range only when its ISR has confirmed that it still leads. It answers
    DeleteRecords when every live replica has deleted, or every replica while the ISR is too small. A follower's waiting
    fetch ends at once for new records, and for a commit that it asks about (KIP-1166)."""
    led = LedPartition(sandbox)
    follower = Caller(led.node, PORT)
    # A follower's waiting fetch ends at once for new records, and for a high watermark that it does not know.
    for _ in range(3):
        follower.send(led.fetch_at(FOLLOWER, led.log.end, min_bytes=1, max_wait_ms=FETCH_WAIT_MS))
        follower.expect_waiting("a fetch at the end of the log")
        committed = led.log.end
        led.append()
        sandbox.expect(
            "the records for a waiting follower", result_of(follower.receive(ms=0)).records, led.log.read(committed)
        )
        follower.send(
            led.fetch_at(FOLLOWER, led.log.end, min_bytes=1, max_wait_ms=FETCH_WAIT_MS, high_watermark=committed)
        )
        follower.expect_waiting("a fetch that knows the high watermark")
        led.catch_up(OTHER_FOLLOWER)
        sandbox.expect(
            "the commit for a waiting follower", result_of(follower.receive(SOON_MS)).high_watermark, led.log.end
        )
    _check_confirmations(led)

    admin = Caller(led.node, PORT)
    # DeleteRecords waits for each live replica. It stops waiting for one that is fenced, unless the ISR is too small.
    for start in (1, 2, 3):
        admin.send(messages.delete_records(PARTITION, start))
        sandbox.sleep(200)
        led.catch_up(FOLLOWER, log_start_offset=start)
        led.catch_up(OTHER_FOLLOWER, log_start_offset=start - 1)
        admin.expect_waiting("a DeleteRecords that a replica has not followed")
        if start == 2:
            led.commit(led.change_isr({NODE, FOLLOWER}), fencing(OTHER_FOLLOWER, is_fenced=True))
            led.commit(topic_setting("min.insync.replicas", len(BROKERS) + 1))
        else:
            led.catch_up(OTHER_FOLLOWER, log_start_offset=start)
        sandbox.expect("the low watermark", result_of(admin.receive(SOON_MS)).low_watermark, start)
    # A replica joins the ISR only when it has followed the last deletion.
    led.catch_up(OTHER_FOLLOWER, log_start_offset=2)
    led.commit(fencing(OTHER_FOLLOWER, is_fenced=False))
    led.expect_none(AlterPartitionRequest)  # The election of this replica would bring a deleted record back.
    led.catch_up(OTHER_FOLLOWER, log_start_offset=3)
    led.grant({NODE, *BROKERS})


def _controller_confirms_the_leader(sandbox: Sandbox) -> None:
    """A replica outside of the ISR need not confirm the leader. If the ISR is too small it could be elected, so a new
    heartbeat must then show that the leader is not fenced. A replaced leader ends the waits of its followers."""
    led = LedPartition(sandbox)
    led.commit(led.change_isr({NODE, FOLLOWER}))
    del led.handlers[BrokerHeartbeatRequest]
    beyond = led.fetch_at(CONSUMER, BEYOND_THE_END, last_fetched_epoch=NO_EPOCH, current_leader_epoch=NO_EPOCH)
    # While the ISR is large enough, its word suffices.
    led.client.send(beyond)
    _confirm(led, FOLLOWER)
    expect_error(
        sandbox, "a fetch that the ISR has confirmed", led.client.receive(SOON_MS), ErrorCode.OFFSET_OUT_OF_RANGE
    )
    # While it is too small, only a later heartbeat counts that shows the leader as caught up and not fenced.
    led.commit(topic_setting("min.insync.replicas", len(BROKERS) + 1))
    for _ in range(2):
        led.client.send(beyond)
        led.expect_none(BrokerHeartbeatRequest)
        _confirm(led, FOLLOWER)
        led.peek(BrokerHeartbeatRequest, SOON_MS)
        for is_caught_up, is_fenced in ((True, True), (False, False), (True, False)):
            heartbeat = led.take(BrokerHeartbeatRequest, 2 * HEARTBEAT_RETRY_MS)
            led.client.expect_waiting("a fetch that the controller has not confirmed")
            heartbeat.respond(BrokerHeartbeatResponse(is_caught_up=is_caught_up, is_fenced=is_fenced))
        expect_error(sandbox, "a fetch after a heartbeat", led.client.receive(SOON_MS), ErrorCode.OFFSET_OUT_OF_RANGE)
    # A new leader ends the wait of a follower at once, and that of a consumer with the next attempt to confirm.
    follower = Caller(led.node, PORT)
    follower.send(led.fetch_at(FOLLOWER, offset=0, min_bytes=1, max_wait_ms=FETCH_WAIT_MS))
    led.client.send(beyond)
    follower.expect_waiting("a fetch at the end of the log")
    led.commit(led.change_isr(led.isr, leader=FOLLOWER))
    expect_error(sandbox, "a follower of a replaced leader", follower.receive(ms=0), ErrorCode.NOT_LEADER_OR_FOLLOWER)
    expect_error(
        sandbox,
        "a consumer of a replaced leader",
        led.client.receive(2 * CONFIRMATION_RETRY_MS),
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
    )


def _expect_offsets(client: Caller, promised: dict[int, int | None], when: str, *, committed: bool) -> None:
    """Send ListOffsets for each timestamp, in old and new versions. `promised` has the offset for each timestamp, or
    None if the leader must report that it does not know the offset yet."""
    for timestamp, offset in promised.items():
        lowest = max(SPECIAL_SINCE.get(timestamp, 1), ISOLATION_SINCE if committed else 0)
        for version in (lowest, OFFSET_NOT_AVAILABLE_SINCE - 1, OFFSET_NOT_AVAILABLE_SINCE, LIST_OFFSETS_HIGHEST):
            if version < lowest:
                continue
            request = messages.list_offsets([PARTITION], timestamp)
            request.isolation_level = int(committed)
            response = client.call(request, version)
            result = result_of(response)
            found = result.offset if version else next(iter(result.old_style_offsets), -1)
            unknown = "OFFSET_NOT_AVAILABLE" if version >= OFFSET_NOT_AVAILABLE_SINCE else "LEADER_NOT_AVAILABLE"
            client.sandbox.expect(
                f"ListOffsets v{version} for the timestamp {timestamp} with {committed=} {when}",
                (errors_in(response), found),
                (unknown, -1) if offset is None else ("", offset),
            )


def _new_leader_withholds_offsets(sandbox: Sandbox) -> None:
    """The previous leader may have committed all that a new leader has. Until the high watermark reaches the start of
    its epoch, the new leader reports no offset that depends on the records above the high watermark (KIP-207)."""
    led = LedPartition(sandbox)
    offsets_by_time: dict[int, int] = {}
    for _ in range(3):
        offsets_by_time[sandbox.now_ms] = led.log.end
        led.append()
    epoch_start = led.log.end
    led.leader_epoch += 1
    led.commit(led.change_isr(led.isr, leader=NODE))
    if sandbox.happens():
        led.append()  # The leader need not wait for the commit of this batch.
    after_all_ms = sandbox.now_ms
    # The followers take the high watermark from the start of the log, over an old batch, to the start of the epoch.
    for high_watermark in (0, *sandbox.rng.sample(list(offsets_by_time.values())[1:], 1), epoch_start):
        for node in BROKERS:
            led.client.expect(led.fetch_at(node, high_watermark))
        promised: dict[int, int | None] = {messages.EARLIEST: 0, EARLIEST_LOCAL: 0}
        promised |= {ms: offset if offset < high_watermark else None for ms, offset in offsets_by_time.items()}
        if high_watermark == epoch_start:
            promised |= {messages.LATEST: epoch_start, after_all_ms: -1, MAX_TIMESTAMP: max(offsets_by_time.values())}
        else:
            promised |= {messages.LATEST: None, after_all_ms: None, MAX_TIMESTAMP: None}
        when = f"at the high watermark {high_watermark}, in an epoch that begins at {epoch_start}"
        _expect_offsets(led.client, promised, when, committed=sandbox.happens())


def _stable_offset_waits_for_the_producers(sandbox: Sandbox) -> None:
    """After a long truncation, a replica reads the state of its producers from the log again. If it is elected
    meanwhile, it does not know the last stable offset yet, and must not report a lower one than its predecessor."""
    controller = ScriptedController(sandbox, {}, {"producer_undos": 1})
    previous_leader = controller.brokers[FOLLOWER]
    controller.create_topic(leader=FOLLOWER)
    written_ms = sandbox.now_ms
    stable = sandbox.rng.randint(1, 3)
    end = stable + 1
    # The batch at `stable` opens a transaction. The truncation to `end` takes more batches than the log can undo.
    batches = [
        build(
            [Record(offset, written_ms + offset, None, b"value")],
            base_offset=offset,
            leader_epoch=0,
            producer_id=offset,
            producer_epoch=0,
            base_sequence=0,
            transactional=offset == stable,
        )
        for offset in range(end + 3)
    ]
    for batch in batches:  # One at a time, because a replica can undo all appends that are not written yet.
        response = fetch_response(FOLLOWER, epoch=0, topic_id=TOPIC_ID, records=bytes(batch), high_watermark=end)
        previous_leader.take(FetchRequest).respond(response)
    request = previous_leader.take(FetchRequest)
    sandbox.sleep(SOON_MS)
    disk = controller.node.host.timed_disk

    def hang_after_the_copy(note: str) -> None:
        if note == REPLICA_CUT:
            disk.hung_until = sandbox.world.now + REBUILD_MS * MS

    controller.node.host.on_note = hang_after_the_copy
    request.respond(
        fetch_response(FOLLOWER, epoch=0, topic_id=TOPIC_ID, diverging_epoch=EpochEndOffset(epoch=0, end_offset=end))
    )
    sandbox.sleep(SOON_MS)
    disk.hung_until = 0  # Only the operations of the truncation are late, so the node can store the election.
    controller.commit(partition_change(leader=NODE, isr=(NODE,)))
    client = controller.client
    promised: dict[int, int | None] = {
        messages.LATEST: stable,
        MAX_TIMESTAMP: stable - 1,
        written_ms: 0,
        written_ms + stable: -1,
    }
    # Only the requests with `read_committed` depend on the producers, and get their offsets when those are read.
    _expect_offsets(client, dict.fromkeys(promised), "while the producers are read", committed=True)
    _expect_offsets(client, {messages.LATEST: end}, "while the producers are read", committed=False)
    sandbox.sleep(REBUILD_MS)
    _expect_offsets(client, promised, "after the producers were read", committed=True)


def leader_relies_on_its_isr(sandbox: Sandbox) -> None:
    """A leader keeps only sound followers in its ISR, and waits for them where a response depends on them. After
    an election, it reports no offset that may be lower than one which its predecessor has reported."""
    in_turn(
        sandbox,
        _isr_holds_who_keeps_up,
        _leader_waits_for_its_replicas,
        _controller_confirms_the_leader,
        _stable_offset_waits_for_the_producers,
        _new_leader_withholds_offsets,
    )
