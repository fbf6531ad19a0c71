"""This module simulates zombies: group members and producers that send requests of an earlier generation or epoch while
the coordinator still knows them.

Invariant: once a later generation or epoch was acknowledged, no request with the earlier one succeeds. A scene ends at
the first request whose outcome is unknown, so no scene depends on what a delayed request does.
"""

from collections.abc import Generator, Iterable
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import parse
from odradek.core.types import MS
from odradek.core.wire import membership
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import AddOffsetsToTxnRequest, EndTxnRequest
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition, Payload, Witness
from odradek.sim.checkers.refinement.txn_ids import IdWalks
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.client import COORDINATOR_MOVED, Client, ClientOperation, Program
from odradek.sim.clients.contents import codes
from odradek.sim.clients.messages import Membership
from odradek.sim.clients.transactional_producer import REQUEST_TIMEOUT_MS, RETRIABLE_IN_TXN, TRANSACTION
from odradek.sim.clients.txn_messages import DIALECTS, Dialect, ProducerIdentity
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import chosen

PARTITION: Final[NamedPartition] = ("haunted", 0)
REFUSED: Final = "requests of an earlier generation or epoch refused"
SESSION_MS: Final = 3000
TIMEOUT_MS: Final = 5000
ATTEMPTS: Final = 10
BY_NAME: Final = 9
"""The last version of OffsetCommit and of OffsetFetch that names topics."""

Exchange = Generator[ClientOperation, Any, Any]


class SceneOver(Exception):
    """This exception ends a scripted test sequence (a scene) without a verdict, because a request that it depends on
    failed or got no response."""


class Actor:
    """This is the base class of clients that play scripted scenes. It sends requests with retries, and runs
    transactions."""

    def __init__(self, client: Client, witness: IdWalks | None, batch_witness: Witness | None = None) -> None:
        self.client = client
        self.witness = witness
        self.batch_witness = batch_witness
        self.dialect: Dialect = DIALECTS["v2"]
        self.node = ""
        """The node to which the last request was sent."""
        self.acked_by: dict[NamedPartition | str | ProducerIdentity, str] = {}
        """For each destination, the node that acknowledged the last request sent with `request_or_abort`."""

    def request(self, to: NamedPartition | str | ProducerIdentity, body: Any, version: int | None = None) -> Exchange:
        """Send a request to the leader of a partition, or to the coordinator of a group or a transactional id, and
        retry after retriable errors. Raises `SceneOver` if no response comes, or the attempts run out."""
        client = self.client
        client.activity = f"{type(body).__name__} to {to}"
        for _ in range(ATTEMPTS):
            key = to.transactional_id if isinstance(to, ProducerIdentity) else to
            if isinstance(key, str):
                node = yield from client.coordinator(key, TRANSACTION if isinstance(to, ProducerIdentity) else 0)
            else:
                node = yield from client.leader(key)
            client.world.count("client operations")
            self.node = node
            response = yield from client.request(body, REQUEST_TIMEOUT_MS, version, node)
            if response is not None and not codes(response) & RETRIABLE_IN_TXN:
                return response
            if not isinstance(key, str):
                client.metadata.forget(key)
            elif response is None or codes(response) & COORDINATOR_MOVED:
                client.coordinators.pop(key, None)
            if response is None:
                break
            yield client.pause()
        raise SceneOver

    def request_or_abort(
        self, to: NamedPartition | str | ProducerIdentity, body: Any, version: int | None = None
    ) -> Exchange:
        """Send a request that the scene depends on, as `request` does. Raises `SceneOver` also if the response has an
        error."""
        response = yield from self.request(to, body, version)
        if codes(response):
            raise SceneOver
        self.acked_by[to] = self.node
        return response

    def initialized(self, transactional_id: str) -> Generator[ClientOperation, Any, ProducerIdentity]:
        """Send InitProducerId as a new instance of the producer, and return its producer id and epoch."""
        identity = ProducerIdentity(transactional_id)
        request = InitProducerIdRequest(**identity._asdict(), transaction_timeout_ms=TIMEOUT_MS)
        return self._next_identity(identity, (yield from self.request_or_abort(identity, request, self.dialect.init)))

    def commit_in_txn(self, identity: ProducerIdentity, member: Membership, offset: int) -> Exchange:
        """Commit an offset in a transaction; returns the response."""
        if not self.dialect.is_v2:
            yield from self.request_or_abort(
                identity, AddOffsetsToTxnRequest(**identity._asdict(), group_id=member.group), self.dialect.add
            )
        return (
            yield from self.request(
                member.group, txn_messages.commit(identity, member, {PARTITION: offset}), self.dialect.offsets
            )
        )

    def ended(self, identity: ProducerIdentity, commit: bool) -> Generator[ClientOperation, Any, ProducerIdentity]:
        """End a transaction, and return the producer id and epoch for the next one."""
        if self.witness is not None:
            self.witness.ends(*identity[1:], commit, self.dialect.is_v2)
        response = yield from self.request_or_abort(
            identity, EndTxnRequest(**identity._asdict(), committed=commit), self.dialect.end
        )
        return self._next_identity(identity, response) if self.dialect.is_v2 else identity

    def _next_identity(self, identity: ProducerIdentity, response: Any) -> ProducerIdentity:
        identity = ProducerIdentity(identity.transactional_id, response.producer_id, response.producer_epoch)
        if self.witness is not None:
            self.witness.initialized(*identity)
        return identity


Stale = tuple[NamedPartition | str | ProducerIdentity, Any, int | None]
"""A request with an outdated generation or epoch: its destination (a partition's leader or a coordinator), its body,
and its version."""


class Zombie(Actor):
    """This client gets a newer group generation or epoch, and then checks that requests with the older one are
    rejected. Each such scripted test (a scene) has a group of its own."""

    def play(self) -> Program:
        """Run the four tests of stale requests in turn: as a classic member, a static member, a KIP-848 member and a
        transactional producer. The client's plan says how many are run (`ops`)."""
        client, scenes = self.client, (self._classic, self._static, self._consumer, self._producer)
        while client.more():
            yield client.gap()
            self.dialect = DIALECTS[chosen(client.rng, ("v1", "v2"))]
            try:
                yield from scenes[client.left % len(scenes)](f"{client.name}-{client.left}")
            except SceneOver:
                client.world.count("scenes of zombies that a fault ended")

    def _expect_rejected(self, rule: str, why: str, requests: Iterable[Stale]) -> Program:
        """Send stale requests, and check that each is rejected. A group's response is checked only if it comes from the
        node that acknowledged the change: a replaced coordinator may not know that yet, and still accepts
        heartbeats."""
        for to, body, version in requests:
            response = yield from self.request(to, body, version)
            if not isinstance(to, str) or self.acked_by.get(to) == self.node:
                self._check_rejected(rule, why, body, response)

    def _check_rejected(self, rule: str, why: str, body: Any, response: Any) -> None:
        if not codes(response):
            raise Violation(rule, f"{self.client.name}: {type(body).__name__} succeeded with {why}")
        self.client.world.count(REFUSED)

    # Groups ------------------------------------------------------------------------------------------------------

    def _generation(self, identity: Membership) -> Generator[ClientOperation, Any, Membership]:
        """Join the group and complete a new generation, so that the coordinator stores it. The subscription differs
        each time, which triggers a rebalance."""
        topics = consumer_protocol.subscription([f"{PARTITION[0]}-{identity.generation}"])
        request = membership.JoinGroupRequest(
            group_id=identity.group,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            member_id=identity.member,
            group_instance_id=identity.instance,
            protocol_type="consumer",
            protocols=(membership.JoinGroupRequestProtocol(name="range", metadata=topics),),
        )
        response = yield from self.request(identity.group, request)
        if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            request.member_id = response.member_id
            response = yield from self.request(identity.group, request)
        if response.error_code:
            raise SceneOver
        identity = identity._replace(member=response.member_id, generation=response.generation_id)
        yield from self.request_or_abort(identity.group, self.client.with_protocol(_sync(identity)))
        return identity

    def _as_member(self, rule: str, why: str, old: Membership) -> Program:
        heartbeat = membership.HeartbeatRequest(**_named(old))
        sync = self.client.with_protocol(_sync(old))
        requests = [(heartbeat, None), (sync, None), (messages.commit(old, {PARTITION: 1}), BY_NAME)]
        yield from self._expect_rejected(
            rule, why, [(old.group, *request) for request in self.client.rng.sample(requests, 3)]
        )
        yield from self._in_transaction(why, old)

    def _in_transaction(self, why: str, old: Membership) -> Program:
        producer = yield from self.initialized(f"{self.client.name}-offsets")
        response = yield from self.commit_in_txn(producer, old, 1)
        self._check_rejected("FencedByGeneration", why, txn_messages.commit(producer, old, {}), response)
        yield from self.ended(producer, commit=False)

    def _classic(self, group: str) -> Program:
        old = yield from self._generation(Membership(group, "", -1))
        new = yield from self._generation(old)
        if new.member == old.member and new.generation > old.generation:
            wrong = old if self.client.rng.random() < 0.8 else new._replace(generation=new.generation + 9)
            yield from self._as_member("CommitFencedByGen", f"generation {wrong.generation} in {new.generation}", wrong)
            yield from self._without_generation(new)

    def _without_generation(self, identity: Membership) -> Program:
        """Check that offsets from a producer that names a member but no generation are rejected. Only an empty group
        may accept them."""
        producer = yield from self.initialized(f"{self.client.name}-offsets")
        response = yield from self.commit_in_txn(producer, identity._replace(generation=-1), 1)
        node = self.node
        if not codes(response):
            yield from self.request_or_abort(identity.group, membership.HeartbeatRequest(**_named(identity)))
        if node == self.node:
            self._check_rejected(
                "FencedByGeneration", "no generation", txn_messages.commit(producer, identity, {}), response
            )
        yield from self.ended(producer, commit=False)

    def _static(self, group: str) -> Program:
        old = yield from self._generation(Membership(group, "", -1, "only"))
        new = yield from self._generation(old._replace(member="", generation=-1))
        old = old._replace(generation=new.generation)
        leave = membership.MemberIdentity(member_id=old.member, group_instance_id=old.instance)
        yield from self._as_member("StaticIdUnique", "a replaced member id", old)
        requests = [(group, membership.LeaveGroupRequest(group_id=group, members=(leave,)), None)]
        yield from self._expect_rejected("StaticIdUnique", "a replaced member id", requests)

    def _consumer(self, group: str) -> Program:
        """Send requests with stale member epochs to a KIP-848 group. The member gets its partition in its third epoch.
        A heartbeat with the second epoch is accepted, as after a lost response."""
        heartbeat = ConsumerGroupHeartbeatRequest(group_id=group, member_id="m", rebalance_timeout_ms=SESSION_MS)
        heartbeat.topic_partitions, epochs = (), [0]
        for topics in (("no-topic",), ("no-other-topic",), PARTITION[:1]):
            heartbeat.subscribed_topic_names, heartbeat.member_epoch = topics, epochs[-1]
            epochs.append((yield from self.request_or_abort(group, heartbeat)).member_epoch)
        if epochs != sorted(set(epochs)):
            raise SceneOver
        old = Membership(group, "m", chosen(self.client.rng, (epochs[1], epochs[2], epochs[3] + 9)))
        offset_fetch, why = messages.fetch_offsets(group, [PARTITION]), f"epoch {old.generation} of {epochs[1:]}"
        offset_fetch.groups[0].member_id, offset_fetch.groups[0].member_epoch = old.member, old.generation
        yield from self._expect_rejected(
            "CommitFencedByMemberEpoch", why, [(group, messages.commit(old, {PARTITION: 1}), BY_NAME)]
        )
        response = yield from self.request(group, offset_fetch, BY_NAME)
        if self.acked_by[group] == self.node:
            if not codes(response):  # A group that has expired returns no offsets to any client.
                heartbeat.member_epoch = epochs[3]
                yield from self.request_or_abort(group, heartbeat)
            self._check_rejected("CommitFencedByMemberEpoch", why, offset_fetch, response)
        yield from self._in_transaction(why, old)
        heartbeat.member_epoch = chosen(self.client.rng, (epochs[1], epochs[3] + 9))
        yield from self._expect_rejected(
            "MemberEpochFence", f"epoch {heartbeat.member_epoch} of {epochs[1:]}", [(group, heartbeat, None)]
        )
        heartbeat.member_epoch = -1
        yield from self.request(group, heartbeat)

    # Producers ---------------------------------------------------------------------------------------------------

    def _producer(self, group: str) -> Program:
        """Check that the requests of a fenced producer are rejected. Its successor has an open transaction with the
        partition and the group, so only the epoch is wrong."""
        dialect, non_member = self.dialect, Membership(group, "", -1)
        old = yield from self.initialized(f"{self.client.name}-producer")
        new = yield from self.initialized(old.transactional_id)
        if not dialect.is_v2:
            yield from self.request_or_abort(new, txn_messages.add_partitions(new, [PARTITION]), dialect.add)
        if self.client.rng.random() < 0.5:
            yield from self.request_or_abort(PARTITION, self._produce(new), dialect.produce)
            outside = self._produce(new, sequence=1, transactional=False)
            yield from self._expect_rejected(
                "TxnHoldsItsBatches", f"a plain batch of {new}", [(PARTITION, outside, dialect.produce)]
            )
        yield from self.commit_in_txn(new, non_member, 1)
        requests: list[Stale] = [
            (PARTITION, self._produce(old), dialect.produce),
            (old, txn_messages.add_partitions(old, [PARTITION]), dialect.add),
            (old, AddOffsetsToTxnRequest(**old._asdict(), group_id=group), dialect.add),
            (group, txn_messages.commit(old, non_member, {PARTITION: 2}), dialect.offsets),
            (old, EndTxnRequest(**old._asdict(), committed=True), dialect.end),
            (old, EndTxnRequest(**old._asdict(), committed=False), dialect.end),
        ]
        why = f"{old}, whose successor is {new[1:]}"
        yield from self._expect_rejected("EpochFence", why, self.client.rng.sample(requests, len(requests)))
        yield from self.ended(new, commit=False)

    def _produce(self, identity: ProducerIdentity, sequence: int = 0, transactional: bool = True) -> Any:
        now_ms = EPOCH_WALL_MS + self.client.world.now // MS
        numbers = {
            "producer_id": identity.producer_id,
            "producer_epoch": identity.producer_epoch,
            "base_sequence": sequence,
        }
        batch = messages.batch([Payload("z", 0)], [now_ms], b"", transactional=transactional, **numbers)
        if self.batch_witness is not None:
            self.batch_witness.sends_in_transaction(PARTITION, parse(batch))
        request = messages.produce(PARTITION, batch, -1)
        request.transactional_id = identity.transactional_id if transactional else None
        return request


def _named(identity: Membership) -> dict[str, Any]:
    names = ("group_id", "member_id", "generation_id", "group_instance_id")
    return dict(zip(names, identity, strict=True))


def _sync(identity: Membership) -> membership.SyncGroupRequest:
    share = membership.SyncGroupRequestAssignment(
        member_id=identity.member, assignment=consumer_protocol.assignment([])
    )
    return membership.SyncGroupRequest(**_named(identity), assignments=(share,))
