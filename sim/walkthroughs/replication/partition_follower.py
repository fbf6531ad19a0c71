"""This walkthrough checks a real follower of a scripted leader: its fetches, its truncations, and its damaged logs."""

import json
from typing import Any, Final

from odradek.core.base.notes import REPLICA_COPIED_AGAIN
from odradek.core.controller.state.tier_records import TierRecord
from odradek.core.errors import ErrorCode
from odradek.core.log.files.losses import Loss
from odradek.core.types import MS
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchResponse, PartitionData
from odradek.core.wire.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import CONSUMER, NO_EPOCH
from odradek.sim.walkthroughs.replication.peers import (
    NODE,
    SOON_MS,
    UNTRUSTED_AFTER_MS,
    Incoming,
    expect_delay,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_controller import (
    TOPIC_ID,
    ScriptedController,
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
from odradek.sim.walkthroughs.sandbox import Sandbox

LEADER: Final = 0
NEXT_LEADER: Final = 2
SESSION: Final = 7
BACKOFFS_MS: Final = (20, 40, 80, 160, 300, 300)
"""The pauses after errors in a row. They double up to `replica.fetch.backoff.ms`."""
REPORT_RETRY_MS: Final = 500
"""The pause before a follower repeats a report of damage that has failed."""
PARTITIONS: Final = 2
RECORDS_PER_BATCH: Final = 2
VALUE_BYTES: Final = 9
RECENT_BATCHES: Final = 2
"""The number of last batches whose positions a log keeps in memory."""
FULL_RETRY_MS: Final = 500
"""The interval at which the follower tries a full disk again."""
FETCH_WAIT_MS: Final = 500
"""The default of `replica.fetch.wait.max.ms`."""
SOCKET_TIMEOUT_MS: Final = 2000
RECONNECT_MS: Final = 200
"""The time that a follower may take to replace a connection."""
HANG_MS: Final = 200
FETCHES_MAX: Final = 40
"""The number of fetches within which a follower must catch up."""


class FollowedTopic(ScriptedController):
    """A topic of two partitions that the real broker follows, and their scripted leader. All batches have two records.

    The leader responds only during `synchronize`. It keeps no fetch session, and sends a few batches at a time.
    """

    def __init__(self, sandbox: Sandbox, settings: Settings) -> None:
        limits = {"recent_batches": RECENT_BATCHES, "replica_batches_per_step": 2, "full_retry_ms": FULL_RETRY_MS}
        super().__init__(sandbox, {"log.segment.delete.delay.ms": 0, **settings}, limits)
        self.leader = self.brokers[LEADER]
        self.logs = [ScriptedLog(), ScriptedLog()]
        self.epoch = 0
        self.committed = [0, 0]
        self.starts = [0, 0]
        self.relies_on_follower = False
        """Whether the leader refuses the fetch by which the follower reports a damaged log."""
        self.create_topic(LEADER, len(self.logs))

    def append(self, index: int, batches: int) -> None:
        log = self.logs[index]
        for _ in range(batches):
            log.extend(
                batch_of(
                    [self.rng.randbytes(VALUE_BYTES)] * RECORDS_PER_BATCH, log.end, self.epoch, self.sandbox.now_ms
                )
            )

    def elect(self, leader: int = LEADER, unclean: bool = False) -> None:
        if unclean:
            self.node.watch.allow_unclean_elections()
        self.epoch += 1
        fields = {"leader_recovery_state": int(unclean), "unclean_epoch": self.epoch if unclean else NO_EPOCH}
        self.commit(*(partition_change(index, leader=leader, isr=(leader,), **fields) for index in range(PARTITIONS)))

    def _result(self, position: FetchPartition) -> PartitionData:
        index = position.partition
        log = self.logs[index]
        offset = position.fetch_offset
        result = PartitionData(
            partition_index=index,
            high_watermark=self.committed[index],
            log_start_offset=self.starts[index],
            records=b"",
        )
        shared = log.end_of_epoch(position.last_fetched_epoch)
        if position.current_leader_epoch < self.epoch:
            result.error_code = ErrorCode.FENCED_LEADER_EPOCH
        elif offset < self.starts[index]:
            result.error_code = ErrorCode.OFFSET_OUT_OF_RANGE
        elif shared.epoch >= 0 and (shared.epoch < position.last_fetched_epoch or shared.end_offset < offset):
            result.diverging_epoch = shared
        elif position.partition_max_bytes:
            result.records = log.read(offset, offset + RECORDS_PER_BATCH * self.rng.randint(1, 4))
        elif self.relies_on_follower:
            result.error_code = ErrorCode.REPLICA_NOT_AVAILABLE
        return result

    def serve(self) -> bool:
        """Respond to one fetch. Returns whether it shows that the follower has the leader's logs."""
        request = self.leader.take(FetchRequest)
        positions = request.body.topics[0].partitions
        results = tuple(map(self._result, positions))
        request.respond(fetch_response(LEADER, self.epoch, topic_id=TOPIC_ID, partitions=results))
        self.sandbox.sleep(SOON_MS)
        spans = {position.partition: (position.log_start_offset, position.fetch_offset) for position in positions}
        agrees = not any(result.error_code or result.diverging_epoch for result in results)
        return agrees and spans == {index: (self.starts[index], log.end) for index, log in enumerate(self.logs)}

    def synchronize(self) -> None:
        """Serve the follower until it has caught up. A consumer must then get the committed records from it."""
        self.sandbox.require(any(self.serve() for _ in range(FETCHES_MAX)), "the follower does not catch up")
        for index, log in enumerate(self.logs):
            served = ScriptedLog(self.starts[index])
            while True:
                request = metadata_fetch(
                    CONSUMER, self.epoch, served.end, last_epoch=NO_EPOCH, topic_id=TOPIC_ID, partition=index
                )
                result = result_of(self.client.expect(request))
                if not result.records:
                    break
                served.extend(bytes(result.records))
            span = (self.starts[index], self.committed[index])
            self.sandbox.expect(
                "the follower's start and high watermark", (result.log_start_offset, result.high_watermark), span
            )
            self.sandbox.expect("the records at the follower", served.read(0), log.read(*span))

    def crash(self) -> None:
        self.node.host.pause(SOON_MS + 1)
        self.sandbox.sleep(SOON_MS)
        self.leader.disconnect()
        self.node.crash()
        self.node.settle()

    def losses(self) -> tuple[list[Loss], int]:
        """Return the losses that the broker lists, and the number of those that it only counts."""
        state = json.loads(bytes(self.client.expect(DescribeNodeStateRequest()).state))
        return [Loss(*fields) for fields in state["losses"]], state["unlisted_losses"]


def _follower_copies_its_leader(sandbox: Sandbox) -> None:
    """After any clean elections, deletions and crashes, a follower has exactly the log of its leader, serves the
    committed part of it (KIP-279, KIP-392), and reports no loss."""
    topic = FollowedTopic(sandbox, {})
    rng = sandbox.rng
    for number in range(36):
        is_new_epoch = sandbox.happens(0.6)
        if is_new_epoch:
            topic.elect()
        for index, log in enumerate(topic.logs):
            # A cleanly elected leader may lack records, but no committed ones.
            if is_new_epoch:
                log.truncate(rng.choice(log.boundaries(topic.committed[index])))
            topic.append(index, rng.randint(0, 5))
            if sandbox.happens():
                topic.committed[index] = rng.choice(log.boundaries(topic.committed[index]))
                topic.starts[index] = max(topic.starts[index], topic.committed[index] - rng.choice((0, 1, 2, 3, 9)))
        if number % 12 == 11:
            topic.crash()
        if sandbox.happens(0.7):
            topic.synchronize()
    sandbox.expect("the losses after clean elections", topic.losses(), ([], 0))


class FetchSession(ScriptedController):
    """The leader's side of the real follower's fetch session (KIP-227), for a topic of two partitions."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(
            sandbox, {"replica.fetch.backoff.ms": BACKOFFS_MS[-1], "replica.socket.timeout.ms": SOCKET_TIMEOUT_MS}
        )
        self.leader = self.brokers[LEADER]
        self.create_topic(LEADER, PARTITIONS)
        self.next_epoch = 0

    def expect_fetch(self, offsets: dict[int, int], forgotten: tuple[int, ...] = (), delay_ms: int = 0) -> Incoming:
        """Check that the next fetch names these offsets by partition, and removes `forgotten` from the session."""
        since_ms = self.sandbox.now_ms
        request = self.leader.take(FetchRequest)
        body = request.body
        named = {position.partition: position.fetch_offset for topic in body.topics for position in topic.partitions}
        removed = [topic.partitions for topic in body.forgotten_topics_data]
        promised = (self.next_epoch, offsets, [forgotten] if forgotten else [])
        self.sandbox.expect(
            "the session epoch, offsets and removals of a fetch", (body.session_epoch, named, removed), promised
        )
        expect_delay(self.sandbox, "the follower's next fetch", since_ms, delay_ms)
        self.next_epoch += 1
        return request

    def respond(self, request: Incoming, **fields: Any) -> None:
        """Respond about partition 0, or without `fields` about none."""
        request.respond(
            fetch_response(LEADER, epoch=0, topic_id=TOPIC_ID, session_id=SESSION, **fields or {"responses": ()})
        )

    def refuse(self, request: Incoming, error: ErrorCode) -> None:
        request.respond(FetchResponse(error_code=error))
        self.next_epoch = 0


def _follower_names_only_changes(sandbox: Sandbox) -> None:
    """A follower's fetch names only the partitions that changed, and an offset only when it is durable. After an error
    the follower pauses that partition, twice as long each time. It begins a lost session again at once."""
    session = FetchSession(sandbox)
    # If even the first fetch of a session fails, the follower backs off before each new one.
    for delay_ms in (0, *BACKOFFS_MS[:-1]):
        session.refuse(session.expect_fetch({0: 0, 1: 0}, delay_ms=delay_ms), ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
    session.respond(session.expect_fetch({0: 0, 1: 0}, delay_ms=BACKOFFS_MS[-1]))
    request = session.expect_fetch({})
    # The follower reports a new offset only when its disk has the record.
    session.node.host.timed_disk.hung_until = sandbox.world.now + HANG_MS * MS
    session.respond(request, records=batch_of([b"a"], offset=0, epoch=0, now_ms=sandbox.now_ms))
    request = session.expect_fetch({0: 1}, delay_ms=HANG_MS)
    valid = batch_of([b"b"], offset=1, epoch=0, now_ms=sandbox.now_ms)
    # After an error, a wrong CRC or a wrong offset, the partition leaves the session for a growing pause.
    failures: list[dict[str, Any]] = [
        {"error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER, "records": valid},
        {"error_code": ErrorCode.UNKNOWN_LEADER_EPOCH, "log_start_offset": 5},
        {"error_code": ErrorCode.OFFSET_OUT_OF_RANGE, "log_start_offset": 1},
        {"error_code": ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE},
        {"records": valid[:-1] + b"\x01"},
        {"records": batch_of([b"c"], offset=0, epoch=0, now_ms=sandbox.now_ms)},
    ]
    for fields, delay_ms in zip(sandbox.rng.sample(failures, len(failures)), BACKOFFS_MS, strict=True):
        session.respond(request, **fields)
        held = session.expect_fetch({}, forgotten=(0,))
        request = session.expect_fetch({0: 1}, delay_ms=delay_ms)  # This second fetch does not wait for the first.
        session.respond(held)
    sandbox.expect("the lines about refused records", len(session.node.logged("records of the leader not appended")), 1)
    # Only a lost session begins again at once. Any other error of the whole fetch causes a pause.
    for error, pauses in ((ErrorCode.INVALID_FETCH_SESSION_EPOCH, False), (ErrorCode.UNKNOWN_SERVER_ERROR, True)):
        session.refuse(request, error)
        sandbox.sleep(BACKOFFS_MS[0] // 2)
        sandbox.expect(f"whether a follower pauses after {error.name}", not session.leader.inbox, pauses)
        session.respond(session.expect_fetch({0: 1, 1: 0}))
        request = session.expect_fetch({})
    # A fenced partition is fetched again only when the metadata has a new leader epoch.
    session.respond(request, error_code=ErrorCode.FENCED_LEADER_EPOCH)
    held = session.expect_fetch({}, forgotten=(0,))
    session.leader.expect_none(FetchRequest, 2 * BACKOFFS_MS[-1])
    session.commit(partition_change(leader=LEADER))
    request = session.expect_fetch({0: 1})
    session.commit(partition_change(leader=LEADER))
    session.leader.expect_none(FetchRequest)  # At most two fetches are in flight.
    session.respond(held)
    session.respond(request, records=valid)  # These records are for the follower of an earlier epoch.
    session.respond(session.expect_fetch({0: 1}))
    request = session.expect_fetch({})
    # When another broker leads, the follower fetches there at once, and removes the partition from this session.
    session.commit(partition_change(leader=NEXT_LEADER))
    session.brokers[NEXT_LEADER].peek(FetchRequest, ms=0)
    session.respond(request, records=valid)
    session.expect_fetch({}, forgotten=(0,))
    # A fetch without a response is given up after its wait and the socket timeout, and a new session begins.
    sent_ms = sandbox.now_ms
    session.leader.peek(FetchRequest)
    timeout_ms = FETCH_WAIT_MS + SOCKET_TIMEOUT_MS
    expect_delay(sandbox, "the fetch after one without a response", sent_ms, timeout_ms, timeout_ms + RECONNECT_MS)
    session.next_epoch = 0
    session.expect_fetch({1: 0})


def _damage_log(topic: FollowedTopic) -> None:
    """Let the follower join the ISR of partition 0, and then find a wrong CRC in its log."""
    topic.commit(partition_change(isr=(LEADER, NODE)))
    topic.append(0, batches=2)
    log = topic.logs[0]
    topic.committed[0] = log.end
    topic.synchronize()
    topic.sandbox.sleep(UNTRUSTED_AFTER_MS)
    disk = topic.node.host.disk
    for name, size in disk.listing():
        if name.endswith(".log") and disk.read(name, 0, size) == log.read(0):
            disk.flip(name, size - 2, 0, topic.sandbox.world.now)
    topic.client.expect(
        metadata_fetch(CONSUMER, epoch=0, offset=0, last_epoch=NO_EPOCH, topic_id=TOPIC_ID),
        ErrorCode.KAFKA_STORAGE_ERROR,
    )


def _damaged_log_is_copied_again(sandbox: Sandbox) -> None:
    """A follower logs damage once. It deletes the damaged log only when it cannot be elected, and both its leader and
    the controller have accepted its report. It repeats a report that the controller did not get."""
    topic = FollowedTopic(sandbox, {})
    report = AssignReplicasToDirsRequest
    accepted = message(AssignReplicasToDirsResponse, topic_id=TOPIC_ID)

    def expect_copies(count: int, when: str) -> None:
        for _ in range(6):
            topic.serve()
        sandbox.expect(f"the logs that were copied again {when}", len(topic.node.logged(REPLICA_COPIED_AGAIN)), count)
        topic.expect_none(report, ms=0)

    for copies, is_leader_last in enumerate(sandbox.rng.sample((True, False), 2)):
        _damage_log(topic)
        topic.relies_on_follower = is_leader_last
        # The follower keeps a damaged log while it is in the ISR or among the eligible leader replicas.
        expect_copies(copies, "in the ISR")
        topic.commit(partition_change(isr=(LEADER,), eligible_leader_replicas=(NODE,)))
        topic.take(report, ms=0).respond(accepted)
        expect_copies(copies, "in the ELR")
        # Outside of both, it repeats its report after a pause until the controller responds.
        topic.commit(partition_change(eligible_leader_replicas=()))
        topic.take(report, ms=0).disconnect()
        topic.expect_none(report, REPORT_RETRY_MS - SOON_MS)
        topic.take(report, 2 * SOON_MS).respond(AssignReplicasToDirsResponse(error_code=ErrorCode.NOT_CONTROLLER))
        request = topic.take(report, REPORT_RETRY_MS + SOON_MS)
        # New metadata causes no second report while one is in flight, but a refused one is then repeated at once.
        topic.commit(partition_change(isr=(LEADER, NEXT_LEADER)))
        topic.expect_none(report)
        request.respond(
            with_error(message(type(accepted), topic_id=TOPIC_ID, error_code=ErrorCode.LEADER_NOT_AVAILABLE))
        )
        request = topic.take(report, SOON_MS)
        expect_copies(copies, "before the controller has accepted the report")
        # The log is copied again when the last of the controller and the leader has agreed.
        request.respond(accepted)
        expect_copies(copies + (not is_leader_last), "after the controller has accepted the report")
        topic.relies_on_follower = False
        topic.synchronize()
        sandbox.expect("the lines about damage", len(topic.node.logged("a replica is damaged")), copies + 1)


def _tiered_follower_waits_for_the_metadata(sandbox: Sandbox) -> None:
    """The follower of a tiered topic deletes records only when the committed metadata has their deletion. The log start
    offset of its leader is not enough: after a recovery of the quorum, that may be the start of the leader's files."""
    topic = FollowedTopic(sandbox, {})
    topic.commit(topic_setting("remote.storage.enable", "true"))
    topic.append(0, batches=6)
    log = topic.logs[0]
    topic.committed[0] = log.end
    topic.commit(TierRecord(topic_id=TOPIC_ID, epoch=NO_EPOCH))
    topic.synchronize()
    deleted, reported = sorted(sandbox.rng.sample(log.boundaries()[1:-1], 2))
    topic.starts[0] = reported
    # The follower's log begins where the metadata says, although its leader always reports the later offset.
    for start in (0, deleted, reported):
        topic.commit(TierRecord(topic_id=TOPIC_ID, start=start, end=start, epoch=0 if start else NO_EPOCH))
        for _ in range(2):
            topic.serve()
        result = result_of(
            topic.client.call(metadata_fetch(CONSUMER, epoch=0, offset=start, last_epoch=NO_EPOCH, topic_id=TOPIC_ID))
        )
        sandbox.expect(
            f"the error, start and records at a follower whose metadata begins at {start}, and leader at {reported}",
            (result.error_code, result.log_start_offset, bytes(result.records)),
            (ErrorCode.NONE, start, log.read(start)),
        )


def follower_keeps_up(sandbox: Sandbox) -> None:
    """A follower copies its leader's log, with no more fetches than that needs."""
    in_turn(
        sandbox,
        _follower_copies_its_leader,
        _follower_names_only_changes,
        _damaged_log_is_copied_again,
        _tiered_follower_waits_for_the_metadata,
    )
