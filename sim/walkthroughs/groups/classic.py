"""This walkthrough sends random requests to a classic group, and compares everything that follows with a model.

Time is divided into slots. All timeouts are whole seconds, and a request gets a slot that lies no whole number of
seconds from any deadline. So the delays of the network never decide the order of two events.
"""

from itertools import count
from typing import Any, Final

from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.groups import DescribedGroup, DescribedGroupMember, DescribeGroupsRequest, DescribeGroupsResponse
from odradek.core.wire.membership import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    MemberIdentity,
    MemberResponse,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.core.wire.narrowing import narrowed
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import filled
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections
from odradek.sim.walkthroughs.groups.classic_model import PREPARING, STABLE, SUBSCRIPTIONS, ClassicModel, Generation
from odradek.sim.walkthroughs.groups.client import (
    CLASSIC_METRICS,
    COORDINATOR_METRICS,
    GROUP,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

SLOT_MS: Final = 40
RESPONSE_MS: Final = 15
"""The time within which a response that is due arrives."""
SESSIONS_MS: Final = (2000, 4000, 6000)
REBALANCE_TIMEOUTS_MS: Final = (1000, 3000, 5000)
INSTANCES: Final = ("left", "right")
HISTORY_EVENTS: Final = 8
OPERATIONS_PER_PROCESS: Final = 90


class Caller(Connections):
    """A connection for one request at a time. A request that waits would hold up later responses on its connection."""

    version = 0

    @property
    def response(self) -> Any:
        """The response that `receive` will return; None while it has not arrived."""
        return next(iter(self._responses), None)


class ClassicRun:
    """One classic group, its model, and the random operations on both."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        settings = {
            "group.min.session.timeout.ms": SESSIONS_MS[0],
            "group.max.session.timeout.ms": SESSIONS_MS[-1],
            "group.max.size": 4,
        }
        self.client = GroupClient(sandbox, settings, nodes=1, limits={"group_history": HISTORY_EVENTS})
        self.client.commit(GROUP, PARTITIONS[1], 1)  # With an offset, the group exists even without members.
        self.transaction = OpenTransaction(self.client, PARTITIONS[0])
        self.transaction.commit_offset(GROUP, PARTITIONS[1], 1)
        self.model = ClassicModel(Generation(), sandbox.now_ms, max_size=4, initial_delay_ms=0)
        self.numbers = count(1)
        self.waiting: dict[int, Caller] = {}
        """The connections whose requests have no response yet, by the number of the request."""
        self.idle: list[Caller] = []

    def play(self) -> None:
        """Perform random operations. Most of them let the group go on, so that it spends time in every state."""
        weights = {self.go_on: 9, self.join_anew: 4, self.rejoin: 3, self.sync: 2, self.heartbeat: 2, self.commit: 3}
        weights |= {self.leave: 2, self.delete_offset: 1, self.wait: 3}
        for operation in self.rng.choices(list(weights), list(weights.values()), k=OPERATIONS_PER_PROCESS):
            self.next_slot()
            operation()
            self.compare()
        metrics = self.client.cluster.metrics()
        actual = [
            metrics.value(f"{CLASSIC_METRICS}numgroups{state}") for state in ("", self.model.state.lower(), "dead")
        ]
        actual.append(metrics.value(f"{COORDINATOR_METRICS}group_completed_rebalance_count"))
        self.sandbox.expect("the metrics", actual, [1, 1, 0, self.model.events.count("assignment stored")])

    def next_slot(self, after_ms: int = SLOT_MS) -> None:
        model = self.model
        slot_ms = model.now_ms + after_ms
        while any((deadline_ms - slot_ms) % 1000 == 0 for deadline_ms in model.deadlines.values()):
            slot_ms += SLOT_MS
        self.sandbox.sleep(slot_ms - self.sandbox.now_ms)
        model.advance(slot_ms)

    def compare(self) -> None:
        """Compare the responses that have arrived, the description and the history with the model."""
        sandbox, model = self.sandbox, self.model
        version = self.rng.choice((0, 4, 6))
        described = self.client.call(DescribeGroupsRequest(groups=(GROUP,)), version)
        history = self.client.history()
        events = [text for _, text, _ in history["events"]]
        sandbox.expect(
            "the latest events",
            (history["dropped"] + len(events), events),
            (len(model.events), model.events[-HISTORY_EVENTS:]),
        )
        sandbox.expect("the description", described, narrowed(self._description(), version))
        arrived = [number for number, caller in self.waiting.items() if caller.response is not None]
        sandbox.expect("the requests that have a response", arrived, sorted(model.responses))
        for number in arrived:
            caller = self.waiting.pop(number)
            promised = model.responses.pop(number)
            if isinstance(promised, JoinGroupResponse) and promised.error_code:
                promised.protocol_name = None if caller.version >= 7 else ""
            sandbox.expect(
                f"the response of version {caller.version}", caller.receive(), narrowed(promised, caller.version)
            )
            self.idle.append(caller)

    def _description(self) -> DescribeGroupsResponse:
        model = self.model
        protocol = model.current.protocol if model.state == STABLE else ""
        members = tuple(
            DescribedGroupMember(
                member_id=member.id,
                group_instance_id=member.instance,
                client_id="application",
                client_host="/application",
                member_metadata=member.protocols.get(protocol, b""),
                member_assignment=member.assignment,
            )
            for member in model.members.values()
        )
        group = DescribedGroup(
            group_id=GROUP,
            group_state=model.state,
            protocol_type=model.current.protocol_type,
            protocol_data=protocol,
            members=members,
        )
        return DescribeGroupsResponse(groups=(group,))

    def _send(self, request: Any, version: int) -> int:
        """Send a request without the fields that its version lacks, and return its number."""
        number = next(self.numbers)
        caller = self.waiting[number] = self.idle.pop() if self.idle else Caller(self.client.cluster)
        caller.version = version
        caller.send(narrowed(request, version), GROUP_COORDINATOR, version)
        self.sandbox.sleep(RESPONSE_MS)
        return number

    def _identity(self) -> dict[str, Any]:
        """Draw a member id and an instance id, mostly those of a member."""
        model = self.model
        if model.members and self.sandbox.happens(0.65):
            member = self.rng.choice(list(model.members.values()))
            return {"member_id": member.id, "group_instance_id": member.instance}
        member_id = self.rng.choice(["", "", "stranger", *model.pending, *model.members])
        return {"member_id": member_id, "group_instance_id": self.rng.choice((None, None, *INSTANCES))}

    def _sender(self) -> dict[str, Any]:
        """Draw the fields that name a member and its generation."""
        identity = self._identity()
        current = self.model.current.number
        generations = (current,) * 7 + (-1, current - 1, current + 1) if identity["member_id"] else (-1, -1, 0)
        return identity | {"group_id": GROUP, "generation_id": self.rng.choice(generations)}

    # Operations --------------------------------------------------------------------------------------------------

    def go_on(self) -> None:
        """Send a request for which the group waits."""
        model = self.model
        absent = [member.id for member in model.members.values() if not member.join and model.state == PREPARING]
        unsynced = [member.id for member in model.members.values() if member.must_sync]
        if absent or model.pending:
            self._join(self.rng.choice(absent + model.pending), None)
        elif model.state == PREPARING:
            self.wait()
        elif unsynced:
            self.sync(
                {"group_id": GROUP, "member_id": self.rng.choice(unsynced), "generation_id": model.current.number}
            )
        else:
            self._join("", self.rng.choice(INSTANCES))

    def join_anew(self) -> None:
        self._join("", self.rng.choice((None, None, None, *INSTANCES)))

    def rejoin(self) -> None:
        self._join(**self._identity())

    def _join(self, member_id: str, group_instance_id: str | None) -> None:
        rng, model = self.rng, self.model
        names = rng.sample(("range", "sticky"), rng.choice((2,) * 8 + (1, 1, 1, 0)))
        metadata = [entry for entry, topics in SUBSCRIPTIONS.items() if topics or self.sandbox.happens(0.4)]
        protocols = {name: rng.choice(metadata) for name in names}
        if member_id in model.members and self.sandbox.happens(0.7):
            protocols = model.members[member_id].protocols
        keeps_type = model.members and self.sandbox.happens(0.85)
        request = classic_join(
            GROUP,
            protocols,
            member_id=member_id,
            group_instance_id=group_instance_id,
            protocol_type=model.current.protocol_type
            if keeps_type
            else rng.choice(("consumer",) * 3 + ("connect", "")),
            session_timeout_ms=rng.choice(SESSIONS_MS),
            rebalance_timeout_ms=rng.choice(REBALANCE_TIMEOUTS_MS),
        )
        version = rng.choice((5, 7, 8, 9, 9) if group_instance_id else (0, 1, 3, 4, 6, 7, 9))
        number = self._send(request, version)
        if version == 0:
            request.rebalance_timeout_ms = request.session_timeout_ms
        model.join(number, request, version, "" if member_id else self._new_id(self.waiting[number], group_instance_id))

    def _new_id(self, caller: Caller, instance: str | None) -> str:
        """Return the id that the coordinator has given to the member that has just joined through `caller`, if any."""
        if caller.response is not None:
            new_id: str = caller.response.member_id
        else:
            members = self.client.call(DescribeGroupsRequest(groups=(GROUP,))).groups[0].members
            new_id = next((member.member_id for member in members if member.member_id not in self.model.members), "")
        self.sandbox.require(
            not new_id or new_id.startswith(f"{instance or caller.client_id}-"), f"a member gets the id {new_id}"
        )
        return new_id

    def sync(self, sender: dict[str, Any] | None = None) -> None:
        rng, current = self.rng, self.model.current
        assignments = tuple(
            SyncGroupRequestAssignment(
                member_id=member_id, assignment=consumer_protocol.assignment(rng.sample(PARTITIONS, 2))
            )
            for member_id in (*current.members, "stranger")
            if self.sandbox.happens(0.8)
        )
        request = SyncGroupRequest(
            protocol_type=rng.choice((None, current.protocol_type) * 3 + ("other",)),
            protocol_name=rng.choice((None, current.protocol or None) * 3 + ("other",)),
            assignments=assignments,
            **(sender or self._sender()),
        )
        self.model.sync(self._send(request, rng.choice((0, 3, 5, 5))), request)

    def heartbeat(self, sender: dict[str, Any] | None = None) -> None:
        request = HeartbeatRequest(**(sender or self._sender()))
        number = self._send(request, self.rng.choice((0, 3, 4)))
        self.model.responses[number] = HeartbeatResponse(error_code=self.model.heartbeat(request))

    def commit(self) -> None:
        sender = HeartbeatRequest(**self._sender())
        membership = messages.Membership(GROUP, sender.member_id, sender.generation_id, sender.group_instance_id)
        offsets = {PARTITIONS[1]: 1}
        plain = messages.commit(membership, offsets)
        for request in (plain, txn_messages.commit(self.transaction.producer, membership, offsets)):
            error = self.model.commit(sender, transactional=request is not plain)
            self.client.check(request, error.name if error else "")

    def leave(self) -> None:
        model = self.model
        version = self.rng.choice((0, 2, 3, 5))
        identities = tuple(MemberIdentity(**self._identity()) for _ in range(self.rng.randint(1, 2)))
        member_id = identities[0].member_id if version < 3 else ""
        number = self._send(LeaveGroupRequest(group_id=GROUP, member_id=member_id, members=identities), version)
        if version < 3:
            model.responses[number] = LeaveGroupResponse(error_code=model.leave(MemberIdentity(member_id=member_id)))
            return
        results = tuple(
            MemberResponse(
                member_id=identity.member_id,
                group_instance_id=identity.group_instance_id,
                error_code=model.leave(identity),
            )
            for identity in identities
        )
        model.responses[number] = LeaveGroupResponse(members=results)

    def delete_offset(self) -> None:
        error = self.model.offset_deletion()
        self.client.check(filled(OffsetDeleteRequest, 0, group_id=GROUP, name=TOPIC), error.name if error else "")

    def wait(self) -> None:
        """Wait until just after the next deadline, or for a second."""
        model = self.model
        next_ms = min(model.deadlines.values(), default=model.now_ms) - model.now_ms
        self.next_slot(self.rng.choice((next_ms + SLOT_MS, 1000)))

    def abandon(self) -> None:
        """Let all members fall silent, until the group is empty."""
        while self.model.deadlines:
            self.next_slot(2 * SESSIONS_MS[-1] + 10 * SLOT_MS)
        self.compare()

    def restart(self, initial_delay_ms: int) -> None:
        """Crash the coordinator, and start it with other settings."""
        for caller in self.waiting.values():
            caller.close()
        self.waiting.clear()
        cluster = self.client.cluster
        max_size = self.rng.randint(2, 4)
        cluster.reconfigure({"group.max.size": max_size, "group.initial.rebalance.delay.ms": initial_delay_ms})
        cluster.crash()
        self.client.groups()  # This waits until the coordinator has loaded its groups.
        model = self.model = ClassicModel(self.model.stored, self.sandbox.now_ms, max_size, initial_delay_ms)
        self.compare()
        # The timers of the load lie in no slot. So they must all expire, or be set again.
        if model.state == PREPARING or self.sandbox.happens(0.3):
            self.abandon()
        for member_id in model.members:
            self.next_slot()
            self.heartbeat({"group_id": GROUP, "member_id": member_id, "generation_id": model.current.number})


def classic_group_follows_model(sandbox: Sandbox) -> None:
    """Each request of the classic protocol gets Kafka's response, neither earlier nor later than it is due. The
    description, the history and the metrics of the group agree with these responses. A restart restores the last stored
    generation."""
    run = ClassicRun(sandbox)
    run.play()
    for initial_delay_ms in (2000, 0, 2000):
        run.restart(initial_delay_ms)
        run.play()
    run.abandon()
    run.transaction.end(commit=False)
    run.client.delete_all_groups()
