"""This module simulates a member of a classic consumer group, which may be a static member. It joins, receives an
assignment, polls, commits, and joins again when the coordinator requires it.

Invariant: a member polls and commits only the partitions assigned to it in its generation, and records each assignment.
"""

from collections.abc import Callable, Generator
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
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
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import messages
from odradek.sim.clients.client import COORDINATOR_MOVED, RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.options import options_of
from odradek.sim.clients.reactions import RETRIES, Reaction
from odradek.sim.clients.standard_consumer import StandardConsumer
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between

MUTE_MS = 40_000
"""How long a member keeps sending heartbeats without sending SyncGroup. It is longer than a group may wait for such a
member."""

REJOIN = (ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION)

EVICTED = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND)
"""The errors that mean that the member was removed. A commit gets the second one if the empty group was removed too."""

NOT_COMMITTED = frozenset({*REJOIN, *EVICTED, ErrorCode.FENCED_INSTANCE_ID})
"""Errors that guarantee that a commit does not take effect later."""

DRIFT_SHARE = 100
"""The rates of two clocks differ by less than one part in this number."""


class Member:
    """This is one member of a classic group, through all its generations."""

    def __init__(self, client: Client, model: Model, owners: Owners) -> None:
        options = client.plan.options
        self.client = client
        self.model = model
        self.owners = owners
        self.group = str(options["group"])
        self.instance: str | None = str(options["instance"]) or None
        self.session_ms = int(options["session_ms"])
        self.rebalance_ms = int(options["rebalance_ms"])
        self.topics: list[str] = [topic for topic, _ in options["topics"]]
        self.partitions = options_of(client.plan).partitions
        self.member = ""
        self.generation = -1
        self.incarnation = 0
        """The incarnation of the group (see `Owners.incarnations`). It is read between JoinGroup and SyncGroup: if both
        succeed, the group had this member all the time and was not removed."""
        self.consumer: StandardConsumer | None = None
        self.fenced = False
        self.has_failed = False
        """Whether the last request got no response, or a retriable error."""
        self.last_success = 0
        """When the last SyncGroup or heartbeat succeeded. A session timeout later, the coordinator may have reassigned
        the partitions."""
        self.safe_until = 0
        """The time until which no coordinator has a reason to remove this member."""
        self.previous: tuple[messages.Membership, dict[NamedPartition, int]] | None = None
        """The previous generation, and the positions in it."""

    def request(
        self, body: Any, timeout_ms: int = 10_000, version: int | None = None
    ) -> Generator[ClientOperation, Any, Any]:
        """Send a request to the coordinator of the group. Returns the response, or None if none came."""
        node = yield from self.client.coordinator(self.group)
        response = yield from self.client.request(body, timeout_ms, version, node)
        self.has_failed = response is None or getattr(response, "error_code", 0) in RETRIABLE
        return response

    def goes_on(self) -> Generator[ClientOperation, Any, bool]:
        """React to the failure of the last request, if it has failed. Returns whether the member stays in its
        generation."""
        if not self.has_failed:
            return True
        self.has_failed = False
        reaction = self.client.react(Reaction.GIVE_UP, Reaction.REINITIALIZE, Reaction.RESTART)
        if reaction is Reaction.GIVE_UP and self.member:
            yield from self.leave()
        elif reaction is Reaction.RESTART:
            self._forget_membership()
        return reaction in RETRIES

    @property
    def membership(self) -> messages.Membership:
        return messages.Membership(self.group, self.member, self.generation, self.instance)

    def join(self) -> Generator[ClientOperation, Any, bool]:
        """Join, sync, and fetch the committed offsets. Returns False if the member must try again."""
        partitions = yield from self.assigned()
        return partitions is not None and (yield from self._take_over(partitions))

    def assigned(self) -> Generator[ClientOperation, Any, list[NamedPartition] | None]:
        """Send JoinGroup and SyncGroup. Returns the member's partitions, or None if the member must retry."""
        client = self.client
        client.activity = f"joining {self.group}"
        if self.consumer is not None:
            self.previous = (self.membership, self._offsets())
            self.consumer = None
        request = JoinGroupRequest(
            group_id=self.group,
            session_timeout_ms=self.session_ms,
            rebalance_timeout_ms=self.rebalance_ms,
            member_id=self.member,
            group_instance_id=self.instance,
            protocol_type="consumer",
            protocols=(JoinGroupRequestProtocol(name="range", metadata=consumer_protocol.subscription(self.topics)),),
        )
        sent_at = client.world.now
        response = yield from self.request(request, self.rebalance_ms + self.session_ms + 5000)
        if response is None:
            return None
        if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            self.member = response.member_id
            return None
        if not self._accepted(response.error_code, "join"):
            return None
        self.member, self.generation = response.member_id, response.generation_id
        self.owners.joined(self.group, self.instance, self.member, sent_at, client.coordinators[self.group])
        if client.rng.random() < float(client.plan.options["vanish"]) and not client.final:
            yield from self._never_sync()
            return None
        return (yield from self._sync(response))

    def _never_sync(self) -> Generator[ClientOperation, Any]:
        """Keep sending heartbeats, but never SyncGroup: the group must not wait for ever (KAFKA-9752, KAFKA-12890)."""
        self.client.world.count("members that joined and never synced")
        until = self.client.world.now + MUTE_MS * MS
        while self.client.world.now < until and (yield from self.heartbeat()):
            yield Sleep(max(1, self.session_ms // 3))

    def _sync(self, joined: Any) -> Generator[ClientOperation, Any, list[NamedPartition] | None]:
        self.incarnation = self.owners.incarnations.get(self.group, 0)
        assignments: tuple[SyncGroupRequestAssignment, ...] = ()
        if joined.leader == self.member and not joined.skip_assignment:
            assignments = self._assign_round_robin([member.member_id for member in joined.members])
        request = SyncGroupRequest(
            group_id=self.group,
            generation_id=self.generation,
            member_id=self.member,
            group_instance_id=self.instance,
            protocol_type="consumer",
            protocol_name="range",
            assignments=assignments,
        )
        response = yield from self.request(request, self.rebalance_ms + self.session_ms + 5000)
        if response is None or not self._accepted(response.error_code, "sync"):
            return None
        self.last_success = self.client.world.now
        if self.owners.witness is not None:
            self.owners.witness.assigned(self.group, self.member, self.generation, bytes(response.assignment))
        partitions = consumer_protocol.assigned(response.assignment)
        self.owners.given(self.group, self.generation, self.instance or self.member, partitions, self.incarnation)
        return partitions

    def _assign_round_robin(self, members: list[str]) -> tuple[SyncGroupRequestAssignment, ...]:
        """Assign the partitions round robin to the members, in the order of their ids."""
        shares: dict[str, list[NamedPartition]] = {member: [] for member in sorted(members)}
        for number, partition in enumerate(self.partitions):
            shares[sorted(members)[number % len(members)]].append(partition)
        return tuple(
            SyncGroupRequestAssignment(member_id=member, assignment=consumer_protocol.assignment(partitions))
            for member, partitions in shares.items()
        )

    def _take_over(self, partitions: list[NamedPartition]) -> Generator[ClientOperation, Any, bool]:
        """Fetch the group's committed offsets of these partitions, and begin to read there. Returns whether that
        succeeded."""
        consumer = yield from resume(self.client, self.model, self.owners, self.group, partitions, self.request)
        if consumer is None:
            return False
        keys = [consumer.key(partition) for partition in consumer.checked_partitions()]
        if keys:
            consumer.rebalance_log = [{"keys": keys, **self._for_history(self.membership)}]
        self.consumer = consumer
        return True

    def _for_history(self, membership: messages.Membership) -> dict[str, Any]:
        return {
            "group": self.group,
            "incarnation": self.incarnation,
            "generation": membership.generation,
            "member": self.instance or membership.member,
        }

    def _accepted(self, code: int, what: str) -> bool:
        """Return whether the error `code` of a response is 0, so that the member continues in its generation. Otherwise
        update the member: forget a coordinator that has moved, forget the member id after an eviction, or mark it as
        fenced. `what` names the request in messages."""
        if code == 0:
            return True
        now = self.client.world.now
        if code in EVICTED and now < self.safe_until and not self.owners.may_repeat_generations(self.group):
            left_ms = (self.safe_until - now) // MS
            raise Violation("EvictedForAReason", f"{self.member} was removed from {self.group} {left_ms} ms too early")
        self.client.world.count(f"{what} refused: {ErrorCode(code).name}")
        if code in COORDINATOR_MOVED:
            self.client.coordinators.pop(self.group, None)
        if code in EVICTED:
            self.member = ""
        elif code == ErrorCode.FENCED_INSTANCE_ID:
            self.fenced = True
        elif code not in REJOIN and code not in RETRIABLE and code != ErrorCode.GROUP_MAX_SIZE_REACHED:
            raise Violation("GroupAnswers", f"{self.client.name}: {ErrorCode(code).name} for a {what}")
        return False

    def heartbeat(self) -> Generator[ClientOperation, Any, bool]:
        request = HeartbeatRequest(
            group_id=self.group,
            generation_id=self.generation,
            member_id=self.member,
            group_instance_id=self.instance,
        )
        sent_at = self.client.world.now
        response = yield from self.request(request, self.session_ms)
        if response is None:
            return True
        if self._accepted(response.error_code, "heartbeat"):
            node = self.client.coordinators[self.group]
            self.owners.confirmed(self.group, self.instance, self.member, sent_at, node)
            self.last_success = self.client.world.now
            if self.consumer is not None and self.instance is None and self.model.alone and not self.model.beyond:
                # In a cluster a coordinator that was replaced may accept this without its successor's knowledge.
                timeout_ms = min(self.session_ms, self.rebalance_ms)
                self.safe_until = sent_at + (timeout_ms - timeout_ms // DRIFT_SHARE) * MS
            return True
        return response.error_code in RETRIABLE

    def commit(self) -> Generator[ClientOperation, Any, bool]:
        """Commit the positions. Returns False if the member must join again."""
        codes = yield from self._commit(self.membership, self._offsets())
        bad = [code for code in codes if code]
        return not bad or self._accepted(bad[0], "commit") or bad[0] in RETRIABLE

    def commit_late(self) -> Generator[ClientOperation, Any]:
        """Commit with the previous generation while in the next one: this must be rejected."""
        if self.previous is not None and self.previous[0].generation < self.generation:
            codes = yield from self._commit(*self.previous)
            if codes and codes[0] in NOT_COMMITTED:
                self.client.world.count("commits of an old generation refused")
        self.previous = None

    def _offsets(self) -> dict[NamedPartition, int]:
        assert self.consumer is not None
        return {partition: at for partition, at in self.consumer.positions.items() if at > 0}

    def _commit(
        self, membership: messages.Membership, offsets: dict[NamedPartition, int]
    ) -> Generator[ClientOperation, Any, list[int]]:
        """Commit offsets. Returns the error code of each partition, or an empty list if no response came."""
        if not offsets:
            return []
        client = self.client
        judged = {str(client.history.key(*partition)): at for partition, at in offsets.items()}
        more = self._for_history(membership)
        process = client.history.process()
        client.history.add("invoke", process, "commit", judged, **more)
        began = self.owners.commit_sent(self.group, membership.generation, offsets, self.incarnation)
        request = messages.commit(membership, offsets, grouped=client.combines())
        response = yield from self.request(request, 5000, version=9)
        client.world.count("client operations")
        codes = [] if response is None else [part.error_code for topic in response.topics for part in topic.partitions]
        if response is not None and not any(codes):
            client.history.add("ok", process, "commit", judged, **more)
            self.owners.commit_acked(self.group, membership.generation, offsets, began)
            if self.owners.witness is not None:
                self.owners.witness.committed(self.group, membership.member, offsets)
            client.world.count("offsets committed", len(offsets))
            client.world.count("operations acknowledged")
            return codes
        client.history.add("info", process, "commit", judged, **more)
        if not codes or not NOT_COMMITTED.issuperset(codes):
            self.owners.commit_unknown(self.group, offsets)
        return codes

    def leave(self) -> Generator[ClientOperation, Any]:
        identity = MemberIdentity(member_id=self.member, group_instance_id=self.instance)
        yield from self.request(LeaveGroupRequest(group_id=self.group, members=(identity,)))
        self._forget_membership()

    def _forget_membership(self) -> None:
        self.member = ""
        self.generation = -1
        self.consumer = None
        self.safe_until = 0

    @property
    def stale(self) -> bool:
        """Whether no request has succeeded for a session timeout, in which case the client must stop acting as a
        member."""
        return self.client.world.now - self.last_success > self.session_ms * MS


def resume(
    client: Client,
    model: Model,
    owners: Owners,
    group: str,
    partitions: list[NamedPartition],
    request: Callable[..., Generator[ClientOperation, Any, Any]],
) -> Generator[ClientOperation, Any, StandardConsumer | None]:
    """Return a consumer of these partitions at the committed offsets of a group, or None if they could not be fetched.
    `request` sends a request to the group's coordinator."""
    offsets: dict[NamedPartition, tuple[int, int]] = {}
    known = owners.known(group, partitions)
    if partitions:
        response = yield from request(messages.fetch_offsets(group, partitions, grouped=client.combines()), version=9)
        if response is None:
            return None
        code, offsets = messages.offsets_fetched(response)
        if code != 0 or any(error for error, _ in offsets.values()):
            return None
    consumer = StandardConsumer(client, model, partitions)
    for partition, (_, offset) in offsets.items():
        owners.fetched(group, partition, offset, known)
        consumer.positions[partition] = max(0, offset)
    consumer.assign(from_start=False)
    consumer.seek()
    return consumer


def member(client: Client, model: Model, owners: Owners) -> Program:
    """Run a group member for `ops` polls, over as many generations as that takes."""
    group_member = Member(client, model, owners)
    options = client.plan.options
    while client.left > 0:
        if group_member.fenced:
            # A new instance would go on under the same name; this process ends, another begins.
            client.world.count("member began anew")
            group_member = Member(client, model, owners)
            yield Sleep(between(client.rng, 10, 3 * group_member.session_ms))
        was_hurried = client.is_hurried
        joined = yield from group_member.join()
        if not joined:
            yield from group_member.goes_on()
            yield client.pause(300)
            continue
        client.world.count("generations lived through")
        late_commits = float(options.get("late_commits", 0.0))
        if late_commits and client.rng.random() < late_commits:
            yield from group_member.commit_late()
        while client.more() and not group_member.fenced:
            if client.is_hurried and not was_hurried:
                break  # The run waits for a whole generation, from JoinGroup on.
            client.activity = f"{client.left} polls left, generation {group_member.generation} of {group_member.group}"
            if not (yield from _one_round(client, group_member)) or not (yield from group_member.goes_on()):
                break
            if client.rng.random() < 0.01 * int(options["leaves"]) and not client.final:
                yield from group_member.leave()
                break
    if group_member.generation >= 0 and group_member.instance is None:
        yield from group_member.leave()


def _one_round(client: Client, group_member: Member) -> Generator[ClientOperation, Any, bool]:
    """Send a heartbeat, poll, and sometimes commit. Returns False if the generation is over for this member."""
    assert group_member.consumer is not None
    if not (yield from group_member.heartbeat()) or group_member.stale:
        return False
    if group_member.consumer.positions:
        wait = between(client.rng, 0, 50 if client.final else 300)
        yield from group_member.consumer.poll(messages.FetchLimits(wait, 1, 1 << 16))
    else:
        client.world.count("client operations")
    yield client.gap()
    if client.rng.random() < 0.1 and not client.final:
        # Stay silent for about a session timeout: the member may be removed before the next commit.
        yield Sleep(between(client.rng, 0, 2 * group_member.session_ms))
    if client.rng.random() < 0.6:
        return bool((yield from group_member.commit()))
    return True
