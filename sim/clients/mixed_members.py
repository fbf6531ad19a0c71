"""This module simulates a consumer that is restarted again and again. Each of its processes joins the same group, with
either the protocol of KIP-848 or the classic protocol.

It reports the partitions that it owns to the checker `Holders`. With the option `reads` it also reads them, and commits
its positions.

Invariant: `Holders` learns of an assigned partition when the response arrives, and of its release before any request
reports the release.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.modern.epochs import LEAVING, PAUSED
from odradek.core.types import MS, Instant
from odradek.core.wire.consumer_groups import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
)
from odradek.core.wire.membership import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.holders import Grant, Holders
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import messages
from odradek.sim.clients.client import COORDINATOR_MOVED, RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.clients.delays import Delays
from odradek.sim.clients.members import DRIFT_SHARE, EVICTED, NOT_COMMITTED, resume
from odradek.sim.clients.standard_consumer import StandardConsumer
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

GROUP: Final = "mixed"
TOPICS: Final = ("mixed-a", "mixed-b")
EVERY_TOPIC: Final = "mixed-.*"

REFUSED_COMMITS: Final = "commits of lost partitions refused"
SLOW_REVOCATIONS: Final = "heartbeats while partitions were being revoked"
LOST_RESPONSES: Final = "responses to heartbeats ignored"
POLLS: Final = "polls of members of a mixed group that got records"

MUST_REJOIN: Final = frozenset({*NOT_COMMITTED, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNRELEASED_INSTANCE_ID})
"""Errors after which a member gives up its partitions, and joins again."""

Step = Generator[ClientOperation, Any]


class Reading:
    """What one process reads. Whenever its epoch or its partitions change, it resumes at the committed offsets."""

    def __init__(self, model: Model, owners: Owners) -> None:
        self.model = model
        self.owners = owners
        self._consumer: StandardConsumer | None = None
        self._epoch = 0

    def positions(self, process: Process) -> dict[NamedPartition, int]:
        """Return the position in each partition that the process holds, or none if it must resume first."""
        consumer = self._consumer
        is_current = consumer is not None and (self._epoch, list(consumer.positions)) == (process.epoch, process.held)
        return dict(consumer.positions) if consumer is not None and is_current else {}

    def poll(self, process: Process) -> Step:
        client = process.client
        if not self.positions(process):
            self._epoch = process.epoch
            self._consumer = yield from resume(client, self.model, self.owners, GROUP, process.held, process.request)
        if self._consumer is not None:
            client.world.count(POLLS, (yield from self._consumer.poll(messages.FetchLimits(50, 1, 2000))))

    def committed(self, epoch: int, offsets: dict[NamedPartition, int], code: int | None, sent_at: Instant) -> None:
        """Report the error code of a commit to `Owners`, or None if no response came. `Holders` judges its epoch."""
        if code == 0:
            self.owners.commit_acked(GROUP, epoch, offsets, newest=epoch)
            self.owners.retention_began(GROUP, offsets, sent_at)
        elif code not in NOT_COMMITTED and code != ErrorCode.STALE_MEMBER_EPOCH:
            self.owners.commit_unknown(GROUP, offsets)


class Process(ABC):
    """This is the base class for one consumer process of either protocol. Its `epoch` is 0 while it is not in the
    group."""

    group = GROUP

    def __init__(self, client: Client, holders: Holders) -> None:
        options = client.plan.options
        self.client, self.holders, self.name = client, holders, client.name
        self.instance = str(options["instance"]) or None
        self.session_ms, self.rebalance_ms = int(options["session_ms"]), int(options["rebalance_ms"])
        self.id, self.epoch = "", 0
        self.node = ""
        self.promise: tuple[str, Instant] = ("", 0)
        """The node of a coordinator, and the time until which that coordinator must not remove this member."""
        self.late: tuple[int, list[NamedPartition]] | None = None
        """An earlier member epoch, and partitions of that epoch which the coordinator is known to have revoked. The
        next `commit` uses them to imitate a delayed request."""
        self.reading: Reading | None = None

    @property
    def held(self) -> list[NamedPartition]:
        """The partitions that this process currently owns."""
        return list(self.holders.held[self.name])

    def happens(self, option: str) -> bool:
        """Decide at random whether this consumer misbehaves now, for example by crashing. `option` names the
        probability in the client's plan. The result is always False after the run's faults have ended."""
        return not self.client.final and self.client.rng.random() < float(self.client.plan.options[option])

    @abstractmethod
    def step(self) -> Step:
        """Take this member's next step in its group protocol."""

    @abstractmethod
    def leave(self) -> Step:
        """Notify the coordinator that this process stops."""

    def drop(self) -> None:
        """Give up all partitions."""
        self.holders.released(self.name, self.held)
        self.holders.renewed(self.name, 0)
        self.promise = ("", 0)

    def request(self, body: Any, version: int | None = None) -> Generator[ClientOperation, Any, Any]:
        """Send a request to the coordinator. Returns the response, or None if none came."""
        self.node = yield from self.client.coordinator(self.group)
        timeout_ms = self.session_ms + self.rebalance_ms + 5000
        return (yield from self.client.request(body, timeout_ms, version, self.node))

    def accepted(self, code: int, what: str) -> bool:
        """Return whether the error `code` of a response is 0. `what` names the request. Raises Violation for an error
        that a correct member must never get."""
        if code:
            self.client.world.count(f"{what} in a {self.group} group refused: {ErrorCode(code).name}")
        if code in COORDINATOR_MOVED:
            self.client.coordinators.pop(self.group, None)
        if code and code not in MUST_REJOIN and code not in RETRIABLE and code != ErrorCode.STALE_MEMBER_EPOCH:
            raise Violation("GroupAnswers", f"{self.name}: {ErrorCode(code).name} for a {what}")
        return not code

    def promised(self, sent_at: Instant) -> None:
        """Note that the coordinator must keep this member for one timeout from `sent_at`, because a request sent then
        succeeded while the member had nothing to revoke. In a cluster the coordinator may have been replaced without
        knowing it, so this guarantee counts only when that node has stored an offset commit."""
        timeout_ms = min(self.session_ms, self.rebalance_ms)
        self.promise = (self.node, sent_at + (timeout_ms - timeout_ms // DRIFT_SHARE) * MS)
        if self.client.plan.options["alone"]:
            self.holders.renewed(self.name, self.promise[1])
        if self.client.final:
            self.holders.rests(self.name, self.epoch)

    def commit(self) -> Step:
        """Commit offsets for the owned partitions. If `late` is set, imitate a delayed request instead: commit for lost
        partitions, in the earlier epoch."""
        late, self.late = self.late, None
        epoch, partitions = late or (self.epoch, self.held)
        reading = self.reading
        offsets = dict.fromkeys(partitions, 0) if late or reading is None else reading.positions(self)
        if not offsets or not self.epoch:
            return
        if reading is not None:
            reading.owners.commit_sent(self.group, epoch, offsets)
        lost = partitions if late else self.holders.overtaken(self.name, epoch)
        membership = messages.Membership(self.group, self.id, epoch, self.instance)
        request = messages.commit(membership, offsets, grouped=self.client.combines())
        sent_at = self.client.world.now
        response = yield from self.request(request, version=9)
        code = None if response is None else max(codes(response), default=0)
        if reading is not None:
            reading.committed(epoch, offsets, code, sent_at)
        if code is None:
            return
        if self.accepted(code, "commit"):
            self.holders.committed(self.name, epoch, lost)
            if self.promise[0] == self.node:
                self.holders.renewed(self.name, self.promise[1])
        elif lost:
            self.client.world.count(REFUSED_COMMITS)


class EpochProcess(Process):
    """This is a member with its own member epoch. Its heartbeats have only the fields that changed, and all fields
    after a failure."""

    heartbeat_version: int

    def __init__(self, client: Client, holders: Holders) -> None:
        super().__init__(client, holders)
        self.id = f"{self.name}-{client.rng.getrandbits(32):08x}"
        self.assigned: list[NamedPartition] = []
        self.revoke_at: Instant = 0
        self.released: tuple[int, list[NamedPartition]] = (0, [])
        self.sent: dict[str, Any] = {}
        self.delays = Delays(client)

    @abstractmethod
    def _request(self) -> Any:
        """Build the next heartbeat."""

    @abstractmethod
    def _heartbeat(self, epoch: int, **fields: Any) -> Any:
        """Build a heartbeat of this member with this epoch and these fields."""

    @abstractmethod
    def _read_assignment(self, response: Any) -> None:
        """Set `assigned`, if the response has an assignment."""

    def _revoking(self) -> list[NamedPartition]:
        return [partition for partition in self.held if partition not in self.assigned]

    def _is_revoking(self) -> bool:
        return bool(self._revoking())

    def _revoke(self) -> None:
        self.released = (self.epoch, self._revoking())
        self.holders.released(self.name, self._revoking())

    def step(self) -> Step:
        world = self.client.world
        if self._is_revoking() and world.now < self.revoke_at and not self.client.final:
            world.count(SLOW_REVOCATIONS)
        elif self._is_revoking():
            self._revoke()
        if not self.delays.held and self.happens("delays"):
            self.delays.hold((yield from self.client.coordinator(self.group)), self._request(), self.heartbeat_version)
            self.sent = {}
        sent_at = world.now
        response = yield from self.request(self._request())
        if response is not None and self.happens("loses"):
            world.count(LOST_RESPONSES)
        elif response is not None and self.accepted(response.error_code, "heartbeat"):
            self._on_response(response, sent_at)
            if self.delays.held and self.delays.held[0][0].to == self.node and self.happens("delivers"):
                self.delays.deliver()
            return
        elif response is not None and response.error_code in MUST_REJOIN:
            if not self.epoch and response.error_code == ErrorCode.FENCED_MEMBER_EPOCH:
                raise Violation("FencedRejoins", f"{self.id} may not join again with epoch 0")
            self.drop()
            self.epoch, self.assigned, self.released = 0, [], (0, [])
        self.sent = {}

    def _on_response(self, response: Any, sent_at: Instant) -> None:
        client, was_revoking = self.client, self._is_revoking()
        self.epoch = response.member_epoch
        self._read_assignment(response)
        epoch, partitions = self.released
        if 0 < epoch < self.epoch:
            gone = [
                partition for partition in partitions if partition not in self.assigned and partition not in self.held
            ]
            self.late, self.released = (epoch, gone), (0, [])
        self.holders.given(Grant(self.name, self.epoch, sent_at), self.assigned)
        if not self._is_revoking():
            self.promised(sent_at)
        elif not was_revoking and self.happens("dawdles"):
            self.revoke_at = client.world.now + between(client.rng, 0, 3 * self.rebalance_ms // 2) * MS

    def leave(self) -> Step:
        yield from self.request(self._heartbeat(PAUSED if self.instance else LEAVING))


class ConsumerProcess(EpochProcess):
    """This is a member that uses the consumer protocol of KIP-848."""

    heartbeat_version = 1

    def __init__(self, client: Client, holders: Holders) -> None:
        super().__init__(client, holders)
        self.by_regex = client.rng.random() < 0.3
        self.assignor = chosen(client.rng, (None, "uniform", "range"))
        self.topics: tuple[str, ...] = TOPICS

    def _request(self) -> ConsumerGroupHeartbeatRequest:
        ids, held = self.client.metadata.ids, self.held
        owned = [(ids[name], tuple([index for topic, index in held if topic == name])) for name in TOPICS]
        by_regex = self.by_regex and self.topics == TOPICS
        fields: dict[str, Any] = {
            "rebalance_timeout_ms": self.rebalance_ms,
            "subscribed_topic_names": () if by_regex else self.topics,
            "subscribed_topic_regex": EVERY_TOPIC if by_regex else "",
            "server_assignor": self.assignor,
            "topic_partitions": tuple(
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic_id, partitions=indexes)
                for topic_id, indexes in owned
                if indexes
            ),
        }
        changed = {name: value for name, value in fields.items() if self.sent.get(name) != value}
        self.sent = fields
        return self._heartbeat(self.epoch, **changed)

    def _heartbeat(self, epoch: int, **fields: Any) -> ConsumerGroupHeartbeatRequest:
        return ConsumerGroupHeartbeatRequest(
            group_id=GROUP, member_id=self.id, member_epoch=epoch, instance_id=self.instance, **fields
        )

    def _read_assignment(self, response: Any) -> None:
        if response.assignment is not None:
            names, topics = self.client.metadata.names, response.assignment.topic_partitions
            self.assigned = [(names[bytes(entry.topic_id)], index) for entry in topics for index in entry.partitions]

    def step(self) -> Step:
        if self.client.final or self.happens("resubscribes"):
            self.topics = TOPICS if self.client.final else chosen(self.client.rng, (TOPICS, TOPICS[:1], TOPICS[1:]))
        yield from super().step()


class ClassicProcess(Process):
    """An eager member of the classic protocol: it gives up all partitions before it joins."""

    def _from(self, kind: Any, **fields: Any) -> Any:
        return kind(group_id=GROUP, member_id=self.id, group_instance_id=self.instance, **fields)

    def _may_continue(self, response: Any, what: str) -> bool:
        if response is None or self.accepted(response.error_code, what):
            return response is not None
        if response.error_code in MUST_REJOIN:
            self.drop()
            self.epoch = 0
        if response.error_code in (*EVICTED, ErrorCode.FENCED_INSTANCE_ID):
            self.id = ""
        return False

    def step(self) -> Step:
        sent_at, before = self.client.world.now, (self.id, self.epoch, self.held)
        if self.epoch:
            response = yield from self.request(self._from(HeartbeatRequest, generation_id=self.epoch))
            if self._may_continue(response, "classic heartbeat"):
                self.promised(sent_at)
        if not self.epoch:
            yield from self._join()
            if self.id == before[0] and 0 < before[1] < self.epoch:
                self.late = (before[1], [partition for partition in before[2] if partition not in self.held])

    def _join(self) -> Step:
        protocols = (JoinGroupRequestProtocol(name="range", metadata=consumer_protocol.subscription(TOPICS)),)
        timeouts = {"session_timeout_ms": self.session_ms, "rebalance_timeout_ms": self.rebalance_ms}
        joined = yield from self.request(
            self._from(JoinGroupRequest, protocol_type="consumer", protocols=protocols, **timeouts)
        )
        if joined is not None and joined.error_code in (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED):
            self.id = joined.member_id
        if (joined is not None and joined.error_code == ErrorCode.MEMBER_ID_REQUIRED) or not self._may_continue(
            joined, "join"
        ):
            return
        members = [] if joined.skip_assignment else sorted([member.member_id for member in joined.members])
        shares = tuple(
            SyncGroupRequestAssignment(
                member_id=member, assignment=consumer_protocol.assignment(self.holders.partitions[at :: len(members)])
            )
            for at, member in enumerate(members)
        )
        sent_at = self.client.world.now
        sync = self._from(SyncGroupRequest, generation_id=joined.generation_id, assignments=shares)
        response = yield from self.request(self.client.with_protocol(sync))
        if self._may_continue(response, "sync"):
            self.epoch = joined.generation_id
            self.holders.given(Grant(self.name, self.epoch, sent_at), consumer_protocol.assigned(response.assignment))
            self.promised(sent_at)

    def leave(self) -> Step:
        if self.id and self.instance is None:
            yield from self.request(LeaveGroupRequest(group_id=GROUP, members=(MemberIdentity(member_id=self.id),)))


def mixed_member(client: Client, holders: Holders, model: Model, owners: Owners) -> Program:
    """Run a consumer that is restarted again and again, each time with a randomly chosen protocol."""

    def start() -> Process:
        is_classic = client.rng.random() < float(client.plan.options["classic"])
        process = (ClassicProcess if is_classic else ConsumerProcess)(client, holders)
        process.reading = Reading(model, owners) if client.plan.options.get("reads") else None
        return process

    return processes(client, holders, TOPICS, start)


def processes(client: Client, holders: Holders, topics: tuple[str, ...], start: Callable[[], Process]) -> Program:
    """Run one consumer process after the other, each made by `start`, until the faults have ended and the checker
    `holders` finds that the group's assignment has converged."""
    for topic in topics:
        yield from client.leader((topic, 0))
    while not holders.converged:
        process = start()
        yield from _live(client, process)
        process.drop()
        if holders.converged or not process.happens("crashes"):
            yield from process.leave()
        yield client.gap()


def _live(client: Client, process: Process) -> Step:
    while not process.holders.converged and not process.happens("stops"):
        yield from process.step()
        client.activity = f"waiting for {process.group} to converge, with {process.held} in epoch {process.epoch}"
        # After the faults only heartbeats follow, because polls on a slow network may outlast the session.
        if process.reading is not None and process.epoch and process.held and not client.final:
            yield from process.reading.poll(process)
        if process.happens("stalls"):
            yield Sleep(between(client.rng, 0, 2 * process.session_ms))
        yield from process.commit()
        yield Sleep(between(client.rng, 20, 2 * client.plan.gap_ms))
