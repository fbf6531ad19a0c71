"""This walkthrough checks what a real leader of the metadata quorum commits and serves."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire import quorum
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.sim.walkthroughs.kafka_numbers import BROKER_ENDPOINTS, UNKNOWN_ENDPOINTS
from odradek.sim.walkthroughs.replication.peers import (
    HOST,
    NODE,
    SOON_MS,
    Caller,
    expect_delay,
)
from odradek.sim.walkthroughs.replication.scripted_brokers import controller_registration
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    ELECTION_TIMEOUT,
    ScriptedLog,
    ScriptedQuorum,
    message,
    metadata_fetch,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

OBSERVERS: Final = (5, 6, 7)
OBSERVERS_MAX: Final = 2
OBSERVER_SESSION_MS: Final = 300_000
"""The time after its last fetch at which a leader forgets an observer."""
SCRIPTED_VOTERS: Final = (0, 2, 3, 4)
ANY_VOTER: Final = SCRIPTED_VOTERS[1]
LATE_OBSERVER: Final = 8
NEW_CONTROLLER: Final = 9
ELECTION_MS: Final = 200
FETCH_WAIT_MS: Final = 700
DESCRIBED_MAX: Final = 200
"""A DescribeQuorum request must name fewer topics and partitions together than this."""
ANONYMOUS: Final = -1
"""The replica id of a reader whose progress the leader does not track."""


class Progress:
    """What DescribeQuorum must show of a replica, and where the leader's log ended at its last valid fetch."""

    def __init__(self) -> None:
        self.end = self.fetched_ms = self.caught_up_ms = -1
        self.leader_end = self.leader_end_ms = -1


class ModelledLeader(ScriptedQuorum):
    """A real leader, and what it must know of its scripted replicas."""

    def __init__(self, sandbox: Sandbox, others: tuple[int, ...], is_static: bool = False) -> None:
        super().__init__(
            sandbox,
            others,
            {ELECTION_TIMEOUT: ELECTION_MS},
            {"raft_observers": OBSERVERS_MAX},
            elects=True,
            is_static=is_static,
        )
        self.voters = sorted((NODE, *others))
        self.log = ScriptedLog()
        """A copy of the leader's log."""
        self.begin_epoch()

    def begin_epoch(self) -> None:
        self.sandbox.eventually(
            "the error of DescribeQuorum", lambda: self.describe().error_code, promised=0, ms=10 * ELECTION_MS
        )
        self.epoch: int = self.describe().leader_epoch
        self.epoch_start = self.log.end
        self.high_watermark = 0
        self.progress: dict[int, Progress] = {}
        self.decisions: dict[Caller, int] = {}
        """The requests that wait for a commit, each with the end offset of its record."""
        self.read_log()

    def fetch_at(self, node: int, offset: int, **changes: Any) -> Any:
        return metadata_fetch(node, self.epoch, offset, self.log.epoch_before(offset), **changes)

    def read_log(self) -> None:
        self.sandbox.sleep(SOON_MS)
        self.log.extend(bytes(result_of(self.caller.call(self.fetch_at(ANONYMOUS, self.log.end))).records))

    def _track(self, node: int) -> Progress:
        if node in self.voters or len(self.progress.keys() - self.voters) < OBSERVERS_MAX:
            self.progress.setdefault(node, Progress())
        return self.progress.get(node, Progress())

    def fetch(self, node: int, offset: int) -> None:
        """Fetch as a replica. The response must have the high watermark of the model, and at least one whole batch."""
        progress = self._track(node)
        if offset == self.log.end:
            progress.caught_up_ms = self.sandbox.now_ms
        elif offset >= progress.leader_end >= 0:
            progress.caught_up_ms = progress.leader_end_ms
        progress.end = offset
        progress.leader_end = self.log.end
        progress.fetched_ms = progress.leader_end_ms = self.sandbox.now_ms
        ends = [self.log.end if voter == NODE else self._track(voter).end for voter in self.voters]
        on_majority = max(end for end in ends if 2 * sum(other >= end for other in ends) > len(ends))
        if on_majority > self.epoch_start:
            self.high_watermark = max(self.high_watermark, on_majority)
        bound = self.rng.choice([{}, {"max_bytes": 1}, {"partition_max_bytes": 1}])
        result = result_of(self.caller.expect(self.fetch_at(node, offset, max_wait_ms=5, **bound)))
        self.sandbox.expect("the high watermark in a Fetch response", result.high_watermark, self.high_watermark)
        self.sandbox.expect(
            "the corrections of a valid fetch", (result.diverging_epoch, result.snapshot_id), (None, None)
        )
        if offset < self.log.end:
            first_batch = self.log.read(offset, self.log.boundaries(offset)[1])
            served = bytes(result.records)
            fits = served.startswith(first_batch) and (first_batch if bound else self.log.read(offset)).startswith(
                served
            )
            self.sandbox.require(fits, f"a fetch from {offset} with {bound} gets {len(served)} other bytes")
        self.read_log()

    def catch_up(self, *nodes: int) -> None:
        for node in nodes:
            self.fetch(node, self.log.end)

    def fetch_some(self) -> None:
        node = self.rng.choice([*self.peers, self.rng.choice(OBSERVERS)])
        least = self.progress.get(node, Progress()).end
        self.fetch(node, self.rng.choice(self.log.boundaries(least)[-3:]))

    def fetch_diverging(self) -> None:
        """Fetch with a log that has more records of an epoch than the leader's, or an epoch that the leader lacks."""
        node = self.rng.choice(list(self.peers))
        epoch = self.rng.randint(1, self.epoch)
        shared = self.log.end_of_epoch(epoch)
        self._track(node).fetched_ms = self.sandbox.now_ms
        request = metadata_fetch(node, self.epoch, shared.end_offset + (shared.epoch == epoch), epoch)
        result = result_of(self.caller.expect(request))
        self.sandbox.expect("the response to a diverging log", (result.diverging_epoch, result.records), (shared, b""))

    def decide(self) -> None:
        """The leader acts as the controller only when a record of its epoch is committed."""
        if self.high_watermark <= self.epoch_start:
            self.caller.expect(controller_registration(NEW_CONTROLLER), ErrorCode.NOT_CONTROLLER)
            return
        caller = Caller(self.node)
        caller.send(controller_registration(NEW_CONTROLLER))
        self.read_log()
        self.decisions[caller] = self.log.end

    def compare(self) -> None:
        """Exactly the committed decisions have their responses, and DescribeQuorum shows the progress of the model."""
        expect = self.sandbox.expect
        for caller, end in self.decisions.items():
            errors = [response.error_code for response in caller.responses]
            expect(f"the responses about the record before {end}", errors, [0] if end <= self.high_watermark else [])
        state = self.describe()
        expect("the high watermark", state.high_watermark, self.high_watermark)
        expect("the voters", [voter.replica_id for voter in state.current_voters], self.voters)
        observers = sorted({NODE, *self.progress} - set(self.voters))
        expect("the observers", [observer.replica_id for observer in state.observers], observers)
        own = Progress()
        own.end = self.log.end
        own.fetched_ms = own.caught_up_ms = self.sandbox.now_ms
        for shown in (*state.current_voters, *state.observers):
            model = own if shown.replica_id == NODE else self._track(shown.replica_id)
            offsets_ms = (
                shown.last_fetch_timestamp - model.fetched_ms,
                shown.last_caught_up_timestamp - model.caught_up_ms,
            )
            if shown.log_end_offset != model.end or max(map(abs, offsets_ms)) > SOON_MS // 3:
                self.sandbox.fail(f"DescribeQuorum shows {shown}, but {vars(model)} is promised")


def quorum_commits_with_a_majority(sandbox: Sandbox) -> None:
    """The high watermark is the offset that a majority of the voters has, once that includes a record of the leader's
    epoch, and a decision is answered just then. Observers, invalid fetches and diverging logs do not count.
    DescribeQuorum shows each replica's progress. A fetch waits for records, a commit or its timeout."""
    leader = ModelledLeader(sandbox, SCRIPTED_VOTERS[: sandbox.rng.randint(2, 4)])
    operations = (leader.fetch_some, leader.fetch_diverging, leader.decide)
    for term in range(3):
        if term:
            leader.crash()
            leader.begin_epoch()
        # A majority at the start of the epoch commits nothing yet.
        for node in leader.peers:
            leader.fetch(node, leader.epoch_start)
        for operation in sandbox.rng.choices(operations, (5, 2, 2), k=35):
            operation()
            leader.compare()
    # The leader tracks only `OBSERVERS_MAX` observers, and invalid requests change no progress.
    leader.catch_up(*OBSERVERS)
    _send_invalid_requests(leader)
    leader.compare()
    # It forgets silent observers, so there is space for a new one.
    sandbox.sleep(OBSERVER_SESSION_MS + SOON_MS)
    leader.progress = {node: progress for node, progress in leader.progress.items() if node in leader.voters}
    leader.catch_up(LATE_OBSERVER, *leader.peers, *leader.peers)
    leader.compare()
    _check_waiting_fetches(leader)
    sandbox.require((HOST, HOST) not in sandbox.net.dialled, "the leader connects to itself")


def _send_invalid_requests(leader: ModelledLeader) -> None:
    """Each invalid Fetch, DescribeQuorum and DescribeCluster gets Kafka's error."""
    expect = leader.caller.expect
    mistakes = (
        ("max_wait_ms", -1),
        ("fetch_offset", -1),
        ("last_fetched_epoch", -1),
        ("last_fetched_epoch", leader.epoch + 1),
    )
    for field, value in mistakes:
        expect(leader.fetch_at(ANY_VOTER, leader.log.end, **{field: value}), ErrorCode.INVALID_REQUEST)
    expect(leader.fetch_at(NODE, offset=0), ErrorCode.INVALID_REQUEST)
    expect(leader.fetch_at(ANY_VOTER, offset=0, current_leader_epoch=leader.epoch - 1), ErrorCode.FENCED_LEADER_EPOCH)
    expect(leader.fetch_at(ANY_VOTER, offset=0, current_leader_epoch=leader.epoch + 1), ErrorCode.UNKNOWN_LEADER_EPOCH)
    expect(leader.fetch_at(ANONYMOUS, offset=0, replica_state=None), version=13)
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    # The request's one topic counts beside its partitions.
    for count, top_level in (
        (0, unknown),
        (2, ErrorCode.NONE),
        (DESCRIBED_MAX - 2, ErrorCode.NONE),
        (DESCRIBED_MAX - 1, ErrorCode.INVALID_REQUEST),
    ):
        request = message(quorum.DescribeQuorumRequest)
        request.topics[0].partitions *= count
        response = expect(request, top_level or unknown)
        leader.sandbox.expect(f"the top-level error for {count} partitions", response.error_code, top_level)
    expect(DescribeClusterRequest(endpoint_type=BROKER_ENDPOINTS), ErrorCode.MISMATCHED_ENDPOINT_TYPE)
    expect(DescribeClusterRequest(endpoint_type=UNKNOWN_ENDPOINTS), ErrorCode.UNSUPPORTED_ENDPOINT_TYPE)


def _check_waiting_fetches(leader: ModelledLeader) -> None:
    """A fetch at the end of the log waits until its timeout, a new record or a commit."""
    sandbox = leader.sandbox
    first, second, third = (Caller(leader.node) for _ in range(3))
    observer, second_observer, excess_observer = OBSERVERS

    def wait_at(caller: Caller, node: int) -> None:
        caller.send(
            leader.fetch_at(node, leader.log.end, max_wait_ms=FETCH_WAIT_MS, high_watermark=leader.high_watermark)
        )
        sandbox.sleep(SOON_MS)

    wait_at(first, observer)
    wait_at(second, observer)
    first.receive(ms=0)  # A replica's next fetch ends the wait of its last one.
    sent_ms = sandbox.now_ms
    wait_at(first, second_observer)
    wait_at(third, excess_observer)
    third.receive(ms=0)  # Only `OBSERVERS_MAX` fetches may wait.
    first.receive()
    expect_delay(sandbox, "the response to an idle fetch", sent_ms, FETCH_WAIT_MS)
    wait_at(first, observer)
    leader.decide()
    sandbox.expect(
        "the records for a waiting fetch", result_of(first.receive(ms=0)).records, leader.log.batches[-1].data
    )
    wait_at(first, observer)
    leader.catch_up(*leader.peers)
    sandbox.expect("the commit for a waiting fetch", result_of(first.receive(ms=0)).high_watermark, leader.log.end)
