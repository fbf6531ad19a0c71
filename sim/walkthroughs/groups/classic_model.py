"""This module is a model of one classic group, after Kafka's group coordinator and `docs/reference/differences.md`.

It gets each request with a number, and puts the promised response under that number into `responses` when it is due.
The model does not choose member ids: it is given those that the broker has chosen.
"""

from copy import copy
from dataclasses import dataclass, field, replace
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.membership import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupResponse,
    JoinGroupResponseMember,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupResponse,
)
from odradek.sim.walkthroughs.groups.client import PARTITIONS, TOPIC, subscription

EMPTY, PREPARING, COMPLETING, STABLE = "Empty", "PreparingRebalance", "CompletingRebalance", "Stable"
PHASE: Final = ""
"""The name of the timer that ends the wait for joins or for syncs. The other timers are named by a member id."""

SUBSCRIPTIONS: Final[dict[bytes, list[str] | None]] = {
    subscription([TOPIC]): [TOPIC],
    subscription([TOPIC], PARTITIONS[:1]): [TOPIC],
    subscription(["other", ""]): ["", "other"],
    b"\0\0\0\0\0\1\0\5other": ["other"],
    b"\0\0\0\0\0\1\0\6other": None,
    b"\0\0\0\0\0\1\xff\xffother": None,
    b"\0\0\xff\xff\xff\xff": None,
    b"\xff\xff\0\0\0\0": None,
}
"""The metadata that members send, each with the topics that it names; None if it is not a valid subscription."""


@dataclass
class ModelMember:
    """A member, as its last JoinGroup request describes it."""

    id: str
    request: JoinGroupRequest
    assignment: bytes = b""
    is_new: bool = True
    """Whether the member waits for its first generation. Its session has not begun then."""
    must_sync: bool = False
    join: int = 0
    """The number of the JoinGroup request that waits; 0 if none does."""
    sync: int = 0
    """The number of the SyncGroup request that waits; 0 if none does."""

    @property
    def instance(self) -> str | None:
        return self.request.group_instance_id

    @property
    def protocols(self) -> dict[str, bytes]:
        return {protocol.name: bytes(protocol.metadata) for protocol in self.request.protocols}


@dataclass
class Generation:
    """The part of a group that its coordinator stores."""

    number: int = 0
    protocol_type: str = ""
    protocol: str = ""
    leader: str = ""
    members: dict[str, ModelMember] = field(default_factory=dict)


class ClassicModel:
    """A classic group in one process of its coordinator, which has loaded the generation `stored`."""

    def __init__(self, stored: Generation, now_ms: int, max_size: int, initial_delay_ms: int) -> None:
        self.stored = stored
        self.current = replace(stored, members={name: replace(member) for name, member in stored.members.items()})
        self.members = self.current.members
        self.now_ms = now_ms
        self.max_size = max_size
        self.initial_delay_ms = initial_delay_ms
        self.state = STABLE if self.members else EMPTY
        self.pending: list[str] = []
        """The member ids that were handed out, and have not joined yet (KIP-394)."""
        self.deadlines: dict[str, int] = {}
        self.delay_end_ms = 0
        """While the initial delay lasts (KIP-134): the time beyond which it is not extended."""
        self.extends_delay = False
        self.responses: dict[int, Any] = {}
        self.events: list[str] = []
        for member in self.members.values():
            self._restart_session(member)
        if len(self.members) > max_size:
            self._rebalance()

    # Requests ----------------------------------------------------------------------------------------------------

    def join(self, number: int, request: JoinGroupRequest, version: int, new_id: str) -> None:
        member = self.members.get(request.member_id)
        seated = [other for other in self.members.values() if other.join or self.state != PREPARING]
        if member not in seated and len(seated) >= self.max_size:
            self.responses[number] = JoinGroupResponse(error_code=ErrorCode.GROUP_MAX_SIZE_REACHED)
            self._expel(request.member_id)
            self.events.append("group is full")
        elif error := self._join_error(request):
            self.responses[number] = JoinGroupResponse(error_code=error, member_id=request.member_id)
        elif member is not None:
            self._rejoin(number, request, member)
        elif predecessor := self._holder(request.group_instance_id):
            self._replace(predecessor, replace(predecessor, id=new_id, request=request, join=number, sync=0), version)
        elif version >= 4 and not request.member_id and request.group_instance_id is None:
            self.pending.append(new_id)
            self._set_timer(new_id, request.session_timeout_ms)
            self.responses[number] = JoinGroupResponse(error_code=ErrorCode.MEMBER_ID_REQUIRED, member_id=new_id)
        else:
            member_id = request.member_id or new_id
            self._remove(member_id)
            self.members[member_id] = ModelMember(member_id, request, join=number)
            self.current.protocol_type = request.protocol_type
            self.current.leader = self.current.leader or member_id
            self.extends_delay = self.state != EMPTY
            self.events.append("member joined")
            self._rebalance()

    def _join_error(self, request: JoinGroupRequest) -> ErrorCode:
        is_own_type = request.protocol_type == self.current.protocol_type or self.state == EMPTY
        if not (request.protocol_type and is_own_type and self._shared_protocols(request)):
            return ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        if request.member_id in self.pending:
            return ErrorCode.INVALID_REQUEST if request.group_instance_id else ErrorCode.NONE
        return self._member_error(request) if request.member_id else ErrorCode.NONE

    def _rejoin(self, number: int, request: JoinGroupRequest, member: ModelMember) -> None:
        may_repeat = self.state == COMPLETING or (self.state == STABLE and member.id != self.current.leader)
        if may_repeat and request.protocols == member.request.protocols:
            self.responses[number] = self._joined(member)
            return
        self._fail_join(member, ErrorCode.REBALANCE_IN_PROGRESS, member.id)
        request.group_instance_id = member.instance
        member.request = request
        member.join = number
        self._rebalance()

    def _replace(self, old: ModelMember, new: ModelMember, version: int) -> None:
        """Replace a static member (KIP-345). A stable group stays so if its assignment still fits (KIP-814)."""
        current = self.current
        old_leader = current.leader
        self._fail_join(old, ErrorCode.FENCED_INSTANCE_ID, old.id)
        self._fail_sync(old, ErrorCode.FENCED_INSTANCE_ID)
        self._remove(old.id)
        self.members[new.id] = new
        new.must_sync = False
        current.leader = new.id if old_leader == old.id else old_leader
        self._restart_session(new)
        self.events.append("static member replaced")
        topics = [self._topics(old), self._topics(new)]
        if self.state != STABLE or self._vote() != current.protocol or (None not in topics and topics[0] != topics[1]):
            self._rebalance()
            return
        response = self.responses[new.join] = self._joined(new)
        response.skip_assignment = current.leader == new.id
        if version < 9:
            response.leader = old_leader
            response.members = ()
        new.join = 0
        self._store()

    def sync(self, number: int, request: SyncGroupRequest) -> None:
        current = self.current
        error = self._member_error(request, request.generation_id)
        if request.protocol_type not in (None, current.protocol_type) or request.protocol_name not in (
            None,
            current.protocol,
        ):
            error = error or ErrorCode.INCONSISTENT_GROUP_PROTOCOL
        if error or self.state == PREPARING:
            self.responses[number] = SyncGroupResponse(error_code=error or ErrorCode.REBALANCE_IN_PROGRESS)
            return
        sender = self.members[request.member_id]
        self._fail_sync(sender, ErrorCode.REBALANCE_IN_PROGRESS)
        sender.sync = number
        sender.must_sync = False
        if self.state == COMPLETING and sender.id == current.leader:
            assignments = {entry.member_id: bytes(entry.assignment) for entry in request.assignments}
            for member in self.members.values():
                member.assignment = assignments.get(member.id, b"")
            self.state = STABLE
            self.events.append("assignment stored")
            self._store()
        for member in self.members.values():
            if member.sync and self.state == STABLE:
                self.responses[member.sync] = SyncGroupResponse(
                    protocol_type=current.protocol_type, protocol_name=current.protocol, assignment=member.assignment
                )
                member.sync = 0
                self._restart_session(member)

    def heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        if error := self._member_error(request, request.generation_id):
            return error
        self._restart_session(self.members[request.member_id])
        return ErrorCode.REBALANCE_IN_PROGRESS if self.state == PREPARING else ErrorCode.NONE

    def commit(self, sender: HeartbeatRequest, transactional: bool) -> ErrorCode:
        """Return the error for a commit that names its member and generation as `sender` does."""
        is_anonymous = not sender.member_id and sender.group_instance_id is None
        if sender.generation_id < 0 and (self.state == EMPTY or (transactional and is_anonymous)):
            return ErrorCode.NONE
        error = self._member_error(sender, sender.generation_id)
        if error or transactional:
            return error
        if self.state == COMPLETING:
            return ErrorCode.REBALANCE_IN_PROGRESS
        self._restart_session(self.members[sender.member_id])
        return ErrorCode.NONE

    def leave(self, identity: MemberIdentity) -> ErrorCode:
        holder = self._holder(identity.group_instance_id)
        if holder and not identity.member_id:
            identity = MemberIdentity(member_id=holder.id)
        if identity.member_id not in self.pending:
            if error := self._member_error(identity):
                return error
            self.events.append("member left")
        self._expel(identity.member_id)
        return ErrorCode.NONE

    def offset_deletion(self) -> ErrorCode:
        """Return the error for an OffsetDelete of `TOPIC` (KIP-496)."""
        if self.state != EMPTY and self.current.protocol_type != "consumer":
            return ErrorCode.NON_EMPTY_GROUP
        may_read = any(topics is None or TOPIC in topics for topics in map(self._topics, self.members.values()))
        return ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if may_read else ErrorCode.NONE

    # Time --------------------------------------------------------------------------------------------------------

    def advance(self, to_ms: int) -> None:
        """Let the time pass. Timers that are due together expire in the order in which they were set."""
        while self.deadlines and min(self.deadlines.values()) <= to_ms:
            name = min(self.deadlines, key=self.deadlines.__getitem__)
            self.now_ms = self.deadlines.pop(name)
            if name == PHASE:
                self._phase_ended()
            elif name in self.pending or not (self.members[name].join or self.members[name].sync):
                self.events.append("pending member never joined" if name in self.pending else "session expired")
                self._expel(name)
        self.now_ms = to_ms

    def _phase_ended(self) -> None:
        if self.extends_delay and self.now_ms < self.delay_end_ms:
            self.extends_delay = False
            self._set_timer(PHASE, min(self.initial_delay_ms, self.delay_end_ms - self.now_ms))
        elif self.state == PREPARING:
            self._begin_generation()
        elif silent := [member.id for member in self.members.values() if member.must_sync]:
            for member_id in silent:
                self.events.append("member never synced")
                self._remove(member_id)
            self._rebalance()

    def _set_timer(self, name: str, after_ms: int) -> None:
        self.deadlines.pop(name, None)
        self.deadlines[name] = self.now_ms + after_ms

    def _restart_session(self, member: ModelMember) -> None:
        if not member.is_new:
            self._set_timer(member.id, member.request.session_timeout_ms)

    def _begin_phase(self) -> None:
        timeouts_ms = [member.request.rebalance_timeout_ms for member in self.members.values()]
        self._set_timer(PHASE, max(timeouts_ms, default=0))

    # Generations -------------------------------------------------------------------------------------------------

    def _rebalance(self) -> None:
        """Begin a rebalance unless one is in progress, and end it if every member has joined."""
        before = self.state
        self.state = PREPARING
        if before == COMPLETING:
            for member in self.members.values():
                member.assignment = b""
                if member.sync:
                    self._fail_sync(member, ErrorCode.REBALANCE_IN_PROGRESS)
                    self._restart_session(member)
        if before != PREPARING:
            self.events.append("rebalance begun")
            self._begin_phase()
        if before == EMPTY and self.initial_delay_ms:
            self.delay_end_ms = self.deadlines[PHASE]
            self._set_timer(PHASE, self.initial_delay_ms)
        awaits_pending = self.pending and before != EMPTY and (before == PREPARING or self.members)
        if not self.delay_end_ms and not awaits_pending and all(member.join for member in self.members.values()):
            self._begin_generation()

    def _begin_generation(self) -> None:
        current = self.current
        self.delay_end_ms = 0
        for member in [member for member in self.members.values() if not member.join and not member.instance]:
            self.events.append("member did not rejoin in time")
            self._remove(member.id)
        joined = [member.id for member in self.members.values() if member.join]
        if joined or not self.members:
            self.events.append("generation begun")
            self.state = COMPLETING if joined else EMPTY
            current.number += 1
            current.protocol = self._vote()
            current.leader = current.leader if current.leader in joined else next(iter(joined), "")
            for member in self.members.values():
                if member.join:
                    self.responses[member.join] = self._joined(member)
                member.join = 0
                member.is_new = False
                member.must_sync = True
                self._restart_session(member)
        if not self.members:
            self._store()
        self._begin_phase()

    def _store(self) -> None:
        """Store the generation. Of a member's protocols, only the chosen one is stored."""
        self.stored = replace(self.current, members={})
        for member in self.members.values():
            request = copy(member.request)
            request.protocols = tuple(entry for entry in request.protocols if entry.name == self.current.protocol)
            self.stored.members[member.id] = ModelMember(member.id, request, member.assignment, is_new=False)

    def _shared_protocols(self, request: JoinGroupRequest) -> list[str]:
        names = [protocol.name for protocol in request.protocols]
        return [name for name in names if all(name in member.protocols for member in self.members.values())]

    def _vote(self) -> str:
        votes = [self._shared_protocols(member.request)[0] for member in self.members.values()]
        return max(votes, key=votes.count, default="")

    def _joined(self, receiver: ModelMember) -> JoinGroupResponse:
        current = self.current
        members = tuple(
            JoinGroupResponseMember(
                member_id=member.id, group_instance_id=member.instance, metadata=member.protocols[current.protocol]
            )
            for member in self.members.values()
            if receiver.id == current.leader
        )
        return JoinGroupResponse(
            generation_id=current.number,
            protocol_type=current.protocol_type,
            protocol_name=current.protocol,
            leader=current.leader,
            member_id=receiver.id,
            members=members,
        )

    # Members -----------------------------------------------------------------------------------------------------

    def _holder(self, instance: str | None) -> ModelMember | None:
        return next((member for member in self.members.values() if instance and member.instance == instance), None)

    def _topics(self, member: ModelMember) -> list[str] | None:
        metadata = member.protocols.get(self.current.protocol, b"")
        return SUBSCRIPTIONS.get(metadata) if self.current.protocol_type == "consumer" else None

    def _member_error(self, request: Any, generation: int | None = None) -> ErrorCode:
        instance = request.group_instance_id
        member = self._holder(instance) if instance else self.members.get(request.member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if member.id != request.member_id:
            return ErrorCode.FENCED_INSTANCE_ID
        return ErrorCode.NONE if generation in (None, self.current.number) else ErrorCode.ILLEGAL_GENERATION

    def _fail_join(self, member: ModelMember, error: ErrorCode, member_id: str) -> None:
        if member.join:
            self.responses[member.join] = JoinGroupResponse(error_code=error, member_id=member_id)
        member.join = 0

    def _fail_sync(self, member: ModelMember, error: ErrorCode) -> None:
        if member.sync:
            self.responses[member.sync] = SyncGroupResponse(error_code=error)
        member.sync = 0

    def _remove(self, member_id: str) -> None:
        self.deadlines.pop(member_id, None)
        if member_id in self.pending:
            self.pending.remove(member_id)
        if member := self.members.pop(member_id, None):
            self._fail_join(member, ErrorCode.UNKNOWN_MEMBER_ID, "")
            self._fail_sync(member, ErrorCode.UNKNOWN_MEMBER_ID)
        if self.current.leader == member_id:
            self.current.leader = next(iter(self.members), "")

    def _expel(self, member_id: str) -> None:
        """Remove a member or a pending member id, if the group has it, and go on without it."""
        rebalances = member_id in self.members or (member_id in self.pending and self.state == PREPARING)
        if rebalances or member_id in self.pending:
            self._remove(member_id)
        if rebalances:
            self._rebalance()
