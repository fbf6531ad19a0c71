"""This module simulates zombies: group members and producers that send requests of an earlier generation or epoch while
the coordinator still knows them.

Invariant: once a later generation or epoch was acknowledged, no request with the earlier one succeeds. A scene ends at
the first request whose outcome is unknown, so no scene depends on what a delayed request does.
"""

from collections.abc import Generator, Iterable
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.wire import membership
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import AddOffsetsToTxnRequest, EndTxnRequest
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.checkers.refinement.txn_ids import IdWalks
from odradek.sim.clients import txn_words, words
from odradek.sim.clients.client import ELSEWHERE, Client, Program, Wish
from odradek.sim.clients.contents import codes
from odradek.sim.clients.transacting import AGAIN, PATIENCE_MS, TRANSACTION
from odradek.sim.clients.txn_words import DIALECTS, Dialect, Holder
from odradek.sim.clients.words import Membership
from odradek.sim.world import Violation
from odradek.sim.world.chance import chosen
from odradek.sim.world.host import EPOCH_WALL_MS

PLACE: Final[NamedPartition] = ("haunted", 0)
REFUSED: Final = "requests of an earlier generation or epoch refused"
SESSION_MS: Final = 3000
TIMEOUT_MS: Final = 5000
ATTEMPTS: Final = 10
BY_NAME: Final = 9
"""The last version of OffsetCommit and of OffsetFetch that names topics."""

Answer = Generator[Wish, Any, Any]


class SceneOver(Exception):
    """A request that the scene depends on failed, or has no known outcome."""


class Actor:
    """This is the base class of clients that play scripted scenes. It sends requests with retries, and runs
    transactions."""

    def __init__(self, client: Client, witness: IdWalks | None) -> None:
        self.client = client
        self.witness = witness
        self.dialect: Dialect = DIALECTS["v2"]
        self.node = ""
        """Where the last request went."""
        self.acked_by: dict[NamedPartition | str | Holder, str] = {}
        """For each destination, the node that acknowledged the last request sent with `done`."""

    def ask(self, to: NamedPartition | str | Holder, body: Any, version: int | None = None) -> Answer:
        """Send a request to the leader of a partition, or to the coordinator of a group or a transactional id, and
        retry after retriable errors. Raises `SceneOver` if no response comes, or the attempts run out."""
        client = self.client
        client.doing = f"{type(body).__name__} to {to}"
        for _ in range(ATTEMPTS):
            key = to.transactional_id if isinstance(to, Holder) else to
            if isinstance(key, str):
                node = yield from client.coordinator(key, TRANSACTION if isinstance(to, Holder) else 0)
            else:
                node = yield from client.leader(key)
            client.world.count("client operations")
            self.node = node
            response = yield from client.one(body, PATIENCE_MS, version, node)
            if response is not None and not codes(response) & AGAIN:
                return response
            if not isinstance(key, str):
                client.guide.forget(key)
            elif response is None or codes(response) & ELSEWHERE:
                client.coordinators.pop(key, None)
            if response is None:
                break
            yield client.pause()
        raise SceneOver

    def done(self, to: NamedPartition | str | Holder, body: Any, version: int | None = None) -> Answer:
        """Send a request that the scene depends on, as `ask` does. Raises `SceneOver` also if the response has an
        error."""
        response = yield from self.ask(to, body, version)
        if codes(response):
            raise SceneOver
        self.acked_by[to] = self.node
        return response

    def initialized(self, transactional_id: str) -> Generator[Wish, Any, Holder]:
        """Begin as a new instance of a producer."""
        who = Holder(transactional_id)
        request = InitProducerIdRequest(**who._asdict(), transaction_timeout_ms=TIMEOUT_MS)
        return self._told(who, (yield from self.done(who, request, self.dialect.init)))

    def offer(self, who: Holder, member: Membership, offset: int) -> Answer:
        """Commit an offset in a transaction; returns the response."""
        if not self.dialect.second:
            yield from self.done(who, AddOffsetsToTxnRequest(**who._asdict(), group_id=member.group), self.dialect.add)
        return (yield from self.ask(member.group, txn_words.commit(who, member, {PLACE: offset}), self.dialect.offsets))

    def ended(self, who: Holder, commit: bool) -> Generator[Wish, Any, Holder]:
        """End a transaction, and return the producer id and epoch for the next one."""
        if self.witness is not None:
            self.witness.ends(*who[1:], commit, self.dialect.second)
        response = yield from self.done(who, EndTxnRequest(**who._asdict(), committed=commit), self.dialect.end)
        return self._told(who, response) if self.dialect.second else who

    def _told(self, who: Holder, told: Any) -> Holder:
        who = Holder(who.transactional_id, told.producer_id, told.producer_epoch)
        if self.witness is not None:
            self.witness.told(*who)
        return who


Stale = tuple[NamedPartition | str | Holder, Any, int | None]
"""Where a request goes, the request, and its version."""


class Zombie(Actor):
    """This client gets a newer generation or epoch, and then uses the older one. Each scene has a group of its own."""

    def play(self) -> Program:
        """Play `ops` scenes."""
        client, scenes = self.client, (self._classic, self._static, self._consumer, self._producer)
        while client.more():
            yield client.gap()
            self.dialect = DIALECTS[chosen(client.rng, ("v1", "v2"))]
            try:
                yield from scenes[client.left % len(scenes)](f"{client.name}-{client.left}")
            except SceneOver:
                client.world.count("scenes of zombies that a fault ended")

    def _refused(self, rule: str, why: str, requests: Iterable[Stale]) -> Program:
        """Send stale requests, and check that each is rejected. A group's response is checked only if it comes from the
        node that acknowledged the change: a replaced coordinator may not know that yet, and still accepts
        heartbeats."""
        for to, body, version in requests:
            response = yield from self.ask(to, body, version)
            if not isinstance(to, str) or self.acked_by.get(to) == self.node:
                self._judge(rule, why, body, response)

    def _judge(self, rule: str, why: str, body: Any, told: Any) -> None:
        if not codes(told):
            raise Violation(rule, f"{self.client.name}: {type(body).__name__} succeeded with {why}")
        self.client.world.count(REFUSED)

    # Groups ------------------------------------------------------------------------------------------------------

    def _generation(self, who: Membership) -> Generator[Wish, Any, Membership]:
        """Join, and store the generation.  The subscription is new each time, which begins a rebalance."""
        topics = words.subscription([f"{PLACE[0]}-{who.generation}"])
        request = membership.JoinGroupRequest(
            group_id=who.group,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            member_id=who.member,
            group_instance_id=who.instance,
            protocol_type="consumer",
            protocols=(membership.JoinGroupRequestProtocol(name="range", metadata=topics),),
        )
        response = yield from self.ask(who.group, request)
        if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            request.member_id = response.member_id
            response = yield from self.ask(who.group, request)
        if response.error_code:
            raise SceneOver
        who = who._replace(member=response.member_id, generation=response.generation_id)
        yield from self.done(who.group, _sync(who))
        return who

    def _as_member(self, rule: str, why: str, old: Membership) -> Program:
        beat = membership.HeartbeatRequest(**_named(old))
        requests = [(beat, None), (_sync(old), None), (words.commit(old, {PLACE: 1}), BY_NAME)]
        yield from self._refused(rule, why, [(old.group, *request) for request in self.client.rng.sample(requests, 3)])
        yield from self._in_transaction(why, old)

    def _in_transaction(self, why: str, old: Membership) -> Program:
        producer = yield from self.initialized(f"{self.client.name}-offsets")
        response = yield from self.offer(producer, old, 1)
        self._judge("FencedByGeneration", why, txn_words.commit(producer, old, {}), response)
        yield from self.ended(producer, commit=False)

    def _classic(self, group: str) -> Program:
        old = yield from self._generation(Membership(group, "", -1))
        new = yield from self._generation(old)
        if new.member == old.member and new.generation > old.generation:
            wrong = old if self.client.rng.random() < 0.8 else new._replace(generation=new.generation + 9)
            yield from self._as_member("CommitFencedByGen", f"generation {wrong.generation} in {new.generation}", wrong)
            yield from self._without_generation(new)

    def _without_generation(self, who: Membership) -> Program:
        """Only an empty group takes offsets from a producer that names a member but no generation."""
        producer = yield from self.initialized(f"{self.client.name}-offsets")
        response = yield from self.offer(producer, who._replace(generation=-1), 1)
        node = self.node
        if not codes(response):
            yield from self.done(who.group, membership.HeartbeatRequest(**_named(who)))
        if node == self.node:
            self._judge("FencedByGeneration", "no generation", txn_words.commit(producer, who, {}), response)
        yield from self.ended(producer, commit=False)

    def _static(self, group: str) -> Program:
        old = yield from self._generation(Membership(group, "", -1, "only"))
        new = yield from self._generation(old._replace(member="", generation=-1))
        old = old._replace(generation=new.generation)
        leave = membership.MemberIdentity(member_id=old.member, group_instance_id=old.instance)
        yield from self._as_member("StaticIdUnique", "a replaced member id", old)
        requests = [(group, membership.LeaveGroupRequest(group_id=group, members=(leave,)), None)]
        yield from self._refused("StaticIdUnique", "a replaced member id", requests)

    def _consumer(self, group: str) -> Program:
        """The member gets its partition in its third epoch.  The second is accepted in a heartbeat that was lost."""
        beat = ConsumerGroupHeartbeatRequest(group_id=group, member_id="m", rebalance_timeout_ms=SESSION_MS)
        beat.topic_partitions, epochs = (), [0]
        for topics in (("no-topic",), ("no-other-topic",), PLACE[:1]):
            beat.subscribed_topic_names, beat.member_epoch = topics, epochs[-1]
            epochs.append((yield from self.done(group, beat)).member_epoch)
        if epochs != sorted(set(epochs)):
            raise SceneOver
        old = Membership(group, "m", chosen(self.client.rng, (epochs[1], epochs[2], epochs[3] + 9)))
        look, why = words.fetch_offsets(group, [PLACE]), f"epoch {old.generation} of {epochs[1:]}"
        look.groups[0].member_id, look.groups[0].member_epoch = old.member, old.generation
        yield from self._refused("CommitFencedByMemberEpoch", why, [(group, words.commit(old, {PLACE: 1}), BY_NAME)])
        response = yield from self.ask(group, look, BY_NAME)
        if self.acked_by[group] == self.node:
            if not codes(response):  # A group that has expired tells anyone that it has no offsets.
                beat.member_epoch = epochs[3]
                yield from self.done(group, beat)
            self._judge("CommitFencedByMemberEpoch", why, look, response)
        yield from self._in_transaction(why, old)
        beat.member_epoch = chosen(self.client.rng, (epochs[1], epochs[3] + 9))
        yield from self._refused(
            "MemberEpochFence", f"epoch {beat.member_epoch} of {epochs[1:]}", [(group, beat, None)]
        )
        beat.member_epoch = -1
        yield from self.ask(group, beat)

    # Producers ---------------------------------------------------------------------------------------------------

    def _producer(self, group: str) -> Program:
        """The successor has an open transaction with the partition and the group, so only the epoch is wrong."""
        dialect, nobody = self.dialect, Membership(group, "", -1)
        old = yield from self.initialized(f"{self.client.name}-producer")
        new = yield from self.initialized(old.transactional_id)
        if not dialect.second:
            yield from self.done(new, txn_words.add_partitions(new, [PLACE]), dialect.add)
        if self.client.rng.random() < 0.5:
            yield from self.done(PLACE, self._produce(new), dialect.produce)
            outside = self._produce(new, sequence=1, transactional=False)
            yield from self._refused(
                "TxnHoldsItsBatches", f"a plain batch of {new}", [(PLACE, outside, dialect.produce)]
            )
        yield from self.offer(new, nobody, 1)
        requests: list[Stale] = [
            (PLACE, self._produce(old), dialect.produce),
            (old, txn_words.add_partitions(old, [PLACE]), dialect.add),
            (old, AddOffsetsToTxnRequest(**old._asdict(), group_id=group), dialect.add),
            (group, txn_words.commit(old, nobody, {PLACE: 2}), dialect.offsets),
            (old, EndTxnRequest(**old._asdict(), committed=True), dialect.end),
            (old, EndTxnRequest(**old._asdict(), committed=False), dialect.end),
        ]
        why = f"{old}, whose successor is {new[1:]}"
        yield from self._refused("EpochFence", why, self.client.rng.sample(requests, len(requests)))
        yield from self.ended(new, commit=False)

    def _produce(self, who: Holder, sequence: int = 0, transactional: bool = True) -> Any:
        now_ms = EPOCH_WALL_MS + self.client.world.now // MS
        numbers = {"producer_id": who.producer_id, "producer_epoch": who.producer_epoch, "base_sequence": sequence}
        batch = words.batch([Payload("z", 0)], [now_ms], b"", transactional=transactional, **numbers)
        request = words.produce(PLACE, batch, -1)
        request.transactional_id = who.transactional_id if transactional else None
        return request


def _named(who: Membership) -> dict[str, Any]:
    names = ("group_id", "member_id", "generation_id", "group_instance_id")
    return dict(zip(names, who, strict=True))


def _sync(who: Membership) -> membership.SyncGroupRequest:
    share = membership.SyncGroupRequestAssignment(member_id=who.member, assignment=words.assignment([]))
    return membership.SyncGroupRequest(**_named(who), assignments=(share,))
