"""This module simulates a cluster for the controller. Each broker has a replica of one partition, and may crash, lose
data, and learn of changes late.

The simulation sees the whole state, including what was acknowledged to clients, but not how the controller decides.
Each next event is one of `deeds()`, chosen by a number; `InvariantBroken` names the invariant that was broken.

The brokers follow the rules of replication (specs/PartitionReplication.tla): a leader waits for the maximal ISR, and
acknowledges nothing while the ISR is smaller than min.insync.replicas.  A fetch copies the leader's log whole.
"""

from collections.abc import Callable, Container, Iterable, Iterator
from random import Random
from typing import Any

from odradek.core.config.values import parse_broker
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions.partitions import awaited_successors
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.view import Decision
from odradek.core.errors import Refused
from odradek.core.limits import Limits
from odradek.core.types import NodeId
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
    ElectLeadersRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.core.controller.controller_bench import Cluster
from tests.support.walks import InvariantBroken

Deed = Callable[[], None]
LEAST = 2
"""min.insync.replicas of the partition."""


OFTEN = {"learn": 12, "fetch": 12, "produce": 6, "expand": 6, "deliver": 3, "start": 6, "beat": 6}
"""How often a kind of deed comes, where it can: most of the time, things go well."""

MAY_REST = ("balance", "die", "fence", "lose", "reassign", "shrink", "stop")
"""Kinds of events that one run may lack: then the others meet more often (swarm testing)."""


class Replica:
    """One broker, and its replica.  `log` is what a kill leaves; `seen` what it knows of the partition while it is
    up."""

    def __init__(self, node: int) -> None:
        self.node = node
        self.epoch = -1
        self.log: list[int] = []
        self.stopped = True
        self.clean = False
        self.wake()

    def wake(self) -> None:
        """A new process knows nothing."""
        self.seen: PartitionImage | None = None
        self.start = 0
        self.fetched: dict[int, tuple[int, int]] = {}
        """For each follower: how far it has fetched, and in which run of its process."""
        self.asked: AlterPartitionRequest | None = None

    @property
    def leads(self) -> bool:
        return not self.stopped and self.seen is not None and self.seen.leader == self.node

    def learn(self, now: PartitionImage) -> None:
        """Metadata arrives; a new leader epoch begins anew."""
        if self.seen is None or self.seen.leader_epoch != now.leader_epoch:
            self.start, self.fetched = len(self.log), {}
        self.seen, self.asked = now, None


class World:
    """`durability` is the topic's; what is in `without` never happens."""

    def __init__(self, durability: str = "replicated", without: Container[str] = (), brokers: int = 4) -> None:
        self.durability = durability
        self.without = without
        self.cluster = Cluster(0, parse_broker({"min.insync.replicas": str(LEAST)}))
        self.twin = Image("a-cluster")
        """The image built from the records: the one that all other nodes have."""
        self.replicas = [Replica(node) for node in range(brokers)]
        for replica in self.replicas:
            self.cluster.join(replica.node)
            self.started(replica)
        self.part = self.cluster.topic([0, 1, 2], durability=durability)
        self.mail: list[tuple[Replica, AlterPartitionRequest]] = []
        self.told: list[int] = []
        self.died: dict[int, None] = {}
        """Replicas that crashed, and may have lost records, since they were last in sync."""
        self.led: dict[int, tuple[int, int]] = {}
        self.made = self.applied = 0
        self.follow_log()

    # What may happen -------------------------------------------------------------------------------------------------

    def deeds(self) -> dict[str, list[Deed]]:
        """All that can happen now, by its kind."""
        found: dict[str, list[Deed]] = {}
        for kind, deed in self._deeds():
            if kind not in self.without:
                found.setdefault(kind, []).append(deed)
        return found

    def _deeds(self) -> Iterator[tuple[str, Deed]]:
        now = self.part(0)
        brokers = self.cluster.image.brokers
        for replica in self.replicas:
            fenced = brokers[NodeId(replica.node)].fenced
            if replica.stopped:
                yield "start", lambda one=replica: self.start(one)
            else:
                yield "die", lambda one=replica: self.die(one, 0)
                if self.durability != "sync" and replica.log:
                    yield "lose", lambda one=replica: self.die(one, 1)
                yield "stop", lambda one=replica: self.stop(one)
                if replica.seen != now:
                    yield "learn", lambda one=replica: self.learn(one, now)
                if fenced:
                    yield "beat", lambda one=replica: self.decide("heartbeat", self.cluster.beat, one.node)
            if not fenced:
                yield "fence", lambda one=replica: self.decide("fence", self.cluster.fence, one.node)
            if replica.leads:
                yield from self._deeds_of_leader(replica)
        for letter in self.mail:
            yield "deliver", lambda letter=letter: self.deliver(*letter)
        yield "balance", lambda: self.decide("balance", lambda: self.commit(self.controller.balance_leaders()))
        for successor in awaited_successors(now)[:1] or now.replicas[:1]:
            if successor in now.isr and successor != now.leader:
                yield "move", lambda successor=successor: self.decide("move", self.cluster.move_leader, successor)
        for wanted in ([1, 2, 3], [3, 0, 1], None):
            yield "reassign", lambda wanted=wanted: self.reassign(wanted)

    def _deeds_of_leader(self, leader: Replica) -> Iterator[tuple[str, Deed]]:
        seen = leader.seen
        assert seen is not None
        if len(seen.isr) >= LEAST:
            yield "produce", lambda: self.produce(leader)
        for other in self.replicas:
            if other is leader:
                continue
            if not other.stopped and other.seen is not None and other.seen.leader_epoch == seen.leader_epoch:
                yield "fetch", lambda other=other: self.fetch(other, leader)
            end, _ = leader.fetched.get(other.node, (-1, 0))
            if other.node in seen.isr and not leader.asked:
                yield (
                    "shrink",
                    lambda other=other: self.ask(leader, [node_id for node_id in seen.isr if node_id != other.node]),
                )
            elif other.node in seen.replicas and not leader.asked and end >= max(len(self.told), leader.start):
                yield "expand", lambda other=other: self.ask(leader, [*seen.isr, other.node])

    # The controller --------------------------------------------------------------------------------------------------

    @property
    def controller(self) -> Controller:
        return self.cluster.controller

    def commit(self, decision: Decision[Any]) -> Any:
        return self.cluster.commit(decision)

    def decide(self, what: str, deed: Callable[..., Any], *args: Any) -> Any:
        """Let the controller decide, and check the result against the rules."""
        before = self.part(0)
        done = deed(*args)
        self.follow_log()
        self.check(before, what)
        return done

    def follow_log(self) -> None:
        """The others apply what was written."""
        for record in self.cluster.log[self.applied :]:
            self.twin.apply(r.decode(r.encode(record)))
        self.applied = len(self.cluster.log)

    def start(self, one: Replica) -> None:
        """A process starts and registers.  It serves when it has."""
        self.decide("register", lambda: self.cluster.join(one.node, clean=one.clean, caught_up=False, alive=True))
        self.started(one)

    def started(self, one: Replica) -> None:
        one.wake()
        one.stopped = one.clean = False
        one.epoch = self.cluster.image.brokers[NodeId(one.node)].epoch

    def reassign(self, replicas: list[int] | None) -> None:
        one = ReassignablePartition(partition_index=0, replicas=None if replicas is None else tuple(replicas))
        request = AlterPartitionReassignmentsRequest(topics=(ReassignableTopic(name="t", partitions=(one,)),))
        self.decide("reassign", lambda: self.commit(self.controller.alter_reassignments(request)))

    def stop(self, one: Replica) -> None:
        """A controlled shutdown, all of it."""
        for _ in range(2):
            self.decide("stop", lambda: self.cluster.beat(one.node, want_shut_down=True, new_leaders_known=True))
        assert self.cluster.image.brokers[NodeId(one.node)].fenced
        one.stopped = one.clean = True

    # The brokers -----------------------------------------------------------------------------------------------------

    def die(self, one: Replica, lost: int) -> None:
        """A process ends; if the machine lost power, its last records are lost too."""
        one.log = one.log[: len(one.log) - lost]
        one.stopped = True
        if self.durability != "sync":
            self.died[one.node] = None

    def learn(self, one: Replica, now: PartitionImage) -> None:
        one.learn(now)
        if one.leads:
            life = (one.node, one.epoch)
            if self.led.setdefault(now.leader_epoch, life) != life:
                raise InvariantBroken(
                    "OneLeaderPerEpoch", epoch=now.leader_epoch, first=self.led[now.leader_epoch], then=life
                )
        self.advance(one)

    def produce(self, leader: Replica) -> None:
        self.made += 1
        leader.log.append(self.made)

    def fetch(self, one: Replica, leader: Replica) -> None:
        """The follower's next request says that it has everything of the last answer."""
        one.log = leader.log.copy()
        leader.fetched[one.node] = (len(one.log), one.epoch)
        self.advance(leader)

    def advance(self, leader: Replica) -> None:
        """Clients are told what the whole maximal ISR has."""
        seen = leader.seen
        if not leader.leads or seen is None or len(seen.isr) < LEAST:
            return
        asked = () if leader.asked is None else wanted_of(leader.asked).new_isr_with_epochs
        others = [
            node_id for node_id in (*seen.isr, *[replica.broker_id for replica in asked]) if node_id != leader.node
        ]
        high = min([len(leader.log), *(leader.fetched.get(node_id, (0, 0))[0] for node_id in others)])
        if high > len(self.told):
            if leader.log[: len(self.told)] != self.told:
                raise InvariantBroken("ToldStable", told=self.told, log=leader.log)
            self.told = leader.log[:high]

    def ask(self, leader: Replica, isr: list[int]) -> None:
        """Ask for an ISR, in a message that may be delayed."""
        seen = leader.seen
        assert seen is not None
        states = tuple(
            BrokerState(
                broker_id=node_id,
                broker_epoch=leader.epoch if node_id == leader.node else leader.fetched.get(node_id, (0, -1))[1],
            )
            for node_id in isr
        )
        wanted = AlterPartitionRequestPartitionData(
            partition_index=0,
            leader_epoch=seen.leader_epoch,
            partition_epoch=seen.partition_epoch,
            new_isr_with_epochs=states,
            leader_recovery_state=0,
        )
        topic = AlterPartitionRequestTopicData(topic_id=self.cluster.image.topics["t"].topic_id, partitions=(wanted,))
        request = AlterPartitionRequest(broker_id=leader.node, broker_epoch=leader.epoch, topics=(topic,))
        leader.asked = request
        self.mail.append((leader, request))

    def deliver(self, leader: Replica, request: AlterPartitionRequest) -> None:
        """The message arrives, and its answer at once, if the sender still waits."""
        self.mail = [letter for letter in self.mail if letter[1] is not request]
        try:
            self.decide("alter", lambda: self.commit(self.controller.alter_partitions(request)))
        except Refused:
            return
        now = self.part(0)
        for node_id in now.isr:
            if not self.replicas[node_id].stopped:
                self.died.pop(node_id, None)
        if leader.leads and leader.asked is request and now.leader_epoch == wanted_of(request).leader_epoch:
            # In another epoch it waits for the metadata, and meanwhile for those it has asked for, too.
            leader.seen, leader.asked = now, None
            self.advance(leader)

    # What must hold --------------------------------------------------------------------------------------------------

    def check(self, before: PartitionImage, after_what: str) -> None:
        image, now = self.cluster.image, self.part(0)
        facts = {"after": after_what, "before": before, "now": now}
        if now.leader != -1 and now.leader not in now.isr:
            raise InvariantBroken("LeaderInIsr", **facts)
        if any(node_id in now.elr for node_id in now.isr):
            raise InvariantBroken("IsrElrDisjoint", **facts)
        if now.elr and len(now.isr) >= LEAST:
            raise InvariantBroken("ElrOnlyBelowMinIsr", **facts)
        live = image.live_brokers()
        if any(node_id not in live for node_id in now.isr):
            raise InvariantBroken("FencedNotInIsr", live=live, **facts)
        if now.leader_epoch < before.leader_epoch or now.partition_epoch < before.partition_epoch:
            raise InvariantBroken("EpochMonotone", **facts)
        if now != before and now.partition_epoch == before.partition_epoch:
            raise InvariantBroken("EpochMonotone", **facts)
        if now.leader != before.leader and now.leader_epoch == before.leader_epoch:
            raise InvariantBroken("EpochMonotone", **facts)
        if now.recovering and now.leader not in (-1, *before.isr, *before.elr):
            self.check_loss(facts)
        self.check_candidates(facts)

    def check_loss(self, facts: dict[str, Any]) -> None:
        """A leader was elected that may lack records: then too many had died."""
        if len(self.died) < LEAST:
            raise InvariantBroken("NoLossBelowMinIsrFailures", died=list(self.died), **facts)
        leader = self.replicas[self.part(0).leader]
        if "lose" in self.without and leader.log[: len(self.told)] != self.told:
            raise InvariantBroken("KillsLoseNothing", told=self.told, log=leader.log, **facts)
        same = [a == b for a, b in zip(leader.log, self.told, strict=False)]
        self.told = self.told[: same.index(False) if False in same else len(same)]

    def check_candidates(self, facts: dict[str, Any]) -> None:
        """Every replica that may be elected has everything that clients were told."""
        now = self.part(0)
        for node_id in (*now.isr, *now.elr):
            replica = self.replicas[node_id]
            if not replica.stopped and replica.log[: len(self.told)] != self.told:
                raise InvariantBroken("CandidateCompleteness", broker=node_id, log=replica.log, told=self.told, **facts)

    def check_twin(self) -> None:
        """The image equals what the log says, and a controller makes the same decision on either."""
        image = self.cluster.image
        if self.twin != image:
            raise InvariantBroken("ImageIsFoldOfLog")
        if self.twin.copy() != image:
            raise InvariantBroken("CopyIsWhole")
        other = Controller(self.twin, self.controller.config(), Limits(), Random(1))
        request = ElectLeadersRequest(election_type=0, topic_partitions=None)
        if other.elect_leaders(request).records != self.controller.elect_leaders(request).records:
            raise InvariantBroken("DraftDecidesAsCommitted")


def wanted_of(request: AlterPartitionRequest) -> AlterPartitionRequestPartitionData:
    """What a message asks for the partition."""
    return request.topics[0].partitions[0]


def walk(world: World, numbers: Iterable[int]) -> list[str]:
    """Perform one event for each number, and return what they were."""
    done = []
    for number in numbers:
        deeds = world.deeds()
        kinds = [kind for kind in sorted(deeds) for _ in range(OFTEN.get(kind, 1))]
        kind = kinds[number % len(kinds)]
        choices = deeds[kind]
        done.append(kind)
        choices[number // len(kinds) % len(choices)]()
    return done
