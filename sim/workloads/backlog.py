"""The workload `backlog` gives the nodes more background work than they have slots for, on narrow lines.

An operator fills a topic that has many partitions, and then changes all of them at once: it moves them, frees their
disks, or erases them. The plan also lowers the slots and slices of such work (`world/slices.py`), and the time after
which its progress expires. So a few hundred kilobytes queue up as terabytes do in production.

Invariant: the run does not end while work for the topic is left, and `BacklogEnds` limits how long that may take.
"""

from collections.abc import Callable
from random import Random
from typing import Final

import attrs

from odradek.core.config.tiering import ENABLE
from odradek.core.controller.state.image import TOPIC_RESOURCE, TopicImage
from odradek.core.types import MS
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, DeleteTopicsRequest, DeleteTopicState
from odradek.core.wire.trash import EmptyTrashRequest
from odradek.sim.checkers.model import Payload
from odradek.sim.checkers.obligations.checker import LOOK_MS
from odradek.sim.clients import messages
from odradek.sim.clients.admins import creation
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.reassignments import random_replicas, reassign
from odradek.sim.operating.acts import REQUEST_MS
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, slowed_down
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.duration_rules import EVIDENCE, GATE_REVIEW, RELATIONS
from odradek.sim.workloads.short_timers import durations_of
from odradek.sim.world import bucket_line
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen, stream
from odradek.sim.world.slices import SLICES

NAME: Final = "backlog"
"""The name of the workload, of its client and of its topic."""
MOVE: Final = "move"
FREE_DISKS: Final = "free-disks"
ERASE: Final = "erase"
ACT_SHARES: Final = {MOVE: 0.8, FREE_DISKS: 0.6, ERASE: 0.15}
"""The acts of the operator, each with the share of the plans that have it."""
WAITING_SHARE: Final = 0.7
"""The share of the acts that wait until the earlier work has ended. The others compete with it."""
COMPANION_SHARES: Final = {"tiering": 0.75, "bandwidth": 0.4, "compaction": 0.1, "scrub": 0.1}
"""The workloads that bring further work or narrow links, each with the share of the plans that get it."""
BUCKET_BYTES_PER_S: Final = (60_000, 120_000, 400_000)
FACTORS: Final = (1, 1, 1, 2)
"""A plan multiplies the smallest slots and slices by one of these, and the shortest expiry by the square of one."""
GATE_REVIEW_MS: Final = 200
"""The interval at which a reassignment looks at its read-back. The expiry cannot be shorter than two of these."""
REPLICAS: Final = 2
"""The replication factor of the topic. It leaves one of three brokers free to move to."""


def fits(plan: Plan) -> bool:
    """After damage, records may rightly be held for ever. An operator's incidents expect three replicas."""
    return not (plan.beyond or {"operator", "upgrade"} & set(plan.workloads))


def others(plan: Plan, wanted: set[str]) -> set[str]:
    """Add some of the workloads in `COMPANION_SHARES`."""
    rng = stream(plan.seed, NAME, "companions")
    return wanted | {name for name, share in COMPANION_SHARES.items() if rng.random() < share}


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the operator, and draw the line to the bucket, the slices and the expiry. The other clients do less, so that
    they alone do not fill that line. No machine is gone for good, because the topic needs all its replicas."""
    acts = [act for act, share in ACT_SHARES.items() if rng.random() < share] or [MOVE]
    if acts[:2] == [MOVE, FREE_DISKS] and rng.random() < 0.3:
        acts[:2] = [FREE_DISKS, MOVE]
    options = {
        "partitions": between(rng, 5, 10),
        "batches": between(rng, 3, 5),
        "batch_bytes": chosen(rng, (3000, 8000)),
        "acts": [[act, rng.random() < WAITING_SHARE] for act in acts],
        "segment_batches": between(rng, 1, 2),
    }
    operator = ClientPlan(name=NAME, kind=NAME, start_ms=0, ops=1, gap_ms=200, options=options)
    plan = attrs.evolve(
        plan,
        clients=(*map(slowed_down, plan.clients), operator),
        net=plan.net | {bucket_line.OPTION: chosen(rng, BUCKET_BYTES_PER_S)},
        durations=plan.durations | {GATE_REVIEW: GATE_REVIEW_MS},
        dead=(),
    )
    return narrowed(plan, slice_factor=chosen(rng, FACTORS), expiry_factor=chosen(rng, FACTORS) ** 2)


def narrowed(plan: Plan, slice_factor: int, expiry_factor: int) -> Plan:
    """Return the plan with these multiples of the smallest slots and slices, and of the shortest expiry."""
    slices = {name: slice_factor * row.smallest for name, row in SLICES.items()}
    expiry = {EVIDENCE: expiry_factor * _shortest_expiry_ms(plan)}
    return attrs.evolve(plan, slices=slices, durations=plan.durations | expiry)


def _shortest_expiry_ms(plan: Plan) -> int:
    """Return the shortest time for which the design lets a read-back keep its result. A single node has no
    follower that waits for one."""
    values_ms = durations_of(plan)
    rules = [rule for rule in RELATIONS if rule.longer == EVIDENCE]
    in_force = [rule for rule in rules if len(plan.nodes) > 1 or not rule.shorter.startswith("replica.")]
    return max(int(rule.factor * values_ms[rule.shorter]) for rule in in_force)


def attach(run: Simulation) -> None:
    """Register the operator's program."""
    run.programs[NAME] = lambda client: BulkOperator(run, client).work()


class BulkOperator:
    """The client of the workload. It looks at the newest metadata to learn whether a request has had its effect."""

    def __init__(self, run: Simulation, client: Client) -> None:
        self._run = run
        self._client = client
        self._options = client.plan.options
        self._indexes = range(self._options["partitions"])
        self._is_tiered = "tiering" in run.plan.workloads
        self._replicas = random_replicas(client, REPLICAS)
        """The brokers of all partitions, as last requested."""

    @property
    def _topic(self) -> TopicImage | None:
        return self._run.operator.evidence.image.topics.get(NAME)

    def work(self) -> Program:
        """Create and fill the topic, perform the acts of the plan, and wait for the work that they cause."""
        acts: dict[str, Callable[[], Program]] = {MOVE: self._move, FREE_DISKS: self._free_disks, ERASE: self._erase}
        yield from self._create()
        yield from self._fill()
        for act, waits in self._options["acts"]:
            if waits:
                yield from self._wait_for_work()
            self._client.activity = f"requesting the act {act}"
            yield from acts[act]()
        yield from self._wait_for_work()

    def _create(self) -> Program:
        config = {
            "durability": "sync",
            "retention.ms": "-1",
            "segment.bytes": str(self._options["batch_bytes"] * (2 * self._options["segment_batches"] + 1) // 2),
            "min.insync.replicas": str(len(self._replicas)),
        }
        if self._is_tiered:
            config[ENABLE] = "true"
        elif "compaction" in self._run.plan.workloads:
            config["cleanup.policy"] = "compact"
        request = creation(self._client, TopicPlan(name=NAME, partitions=-1, config=config))
        request.topics[0].replication_factor = -1
        request.topics[0].assignments = tuple(
            CreatableReplicaAssignment(partition_index=index, broker_ids=self._replicas) for index in self._indexes
        )
        while self._topic is None:
            yield from self._client.request(request, REQUEST_MS)
            yield self._client.pause()

    def _fill(self) -> Program:
        """Write until each partition has acknowledged its batches. One request has a batch for every partition of a
        leader, which takes far fewer steps than a request for each."""
        client = self._client
        missing = dict.fromkeys(self._indexes, int(self._options["batches"]))
        while any(missing.values()) and not self._run.faults.beyond:
            first = next(index for index in self._indexes if missing[index])
            node = yield from client.leader((NAME, first))
            leads = client.metadata.leaders
            led = [index for index in self._indexes if (NAME, index) in leads and leads[NAME, index].node == node]
            parts = [self._produce(index) for index in led if missing[index]]
            request = parts[0]
            request.topic_data[0].partition_data = tuple(part.topic_data[0].partition_data[0] for part in parts)
            response = yield from client.request(request, REQUEST_MS, messages.BY_NAME, node)
            results = response.responses[0].partition_responses if response else ()
            acknowledged = [result.index for result in results if result.error_code == 0]
            for index in acknowledged:
                missing[index] -= 1
            if len(acknowledged) < len(parts):
                client.metadata.forget((NAME, first))
                yield client.pause()

    def _produce(self, index: int) -> ProduceRequest:
        now = self._client.world.now
        payload = Payload(f"{NAME}-{index}-{now}", self._options["batch_bytes"])
        batch = messages.batch([payload], [EPOCH_WALL_MS + now // MS], key=b"key")
        return messages.produce((NAME, index), batch, acks=-1)

    def _wait_for_work(self) -> Program:
        self._client.activity = "waiting for the background work on its topic"
        yield Sleep(2 * LOOK_MS)
        while self._may_have_work() and not self._run.faults.beyond:
            yield Sleep(LOOK_MS)

    def _may_have_work(self) -> bool:
        """Return whether work for the topic is left, or may be: the backlog lacks that of a broker which is down."""
        topic, run = self._topic, self._run
        if topic is None:
            return False
        is_moving = any(state.adding or state.removing for state in topic.partitions)
        is_broker_down = any(host.node is None or not host.ready for host in run.hosts.values() if host.plan.is_broker)
        return is_moving or is_broker_down or run.obligations.backlog.has_work_for(topic.topic_id)

    # The acts ----------------------------------------------------------------------------------------------------

    def _move(self) -> Program:
        """Replace each broker of the topic in turn, if the cluster has a machine to spare. A new replica begins at the
        end of the uploaded records, so the last step leaves those only in the bucket, and must read them back."""
        client = self._client
        if client.net.machines.count(client.nodes) <= REPLICAS:
            return
        for number, leaving in enumerate(self._replicas):
            if number:
                yield from self._wait_for_work()
            staying = set(self._replicas) - {leaving}
            while leaving in self._replicas or not staying <= set(self._replicas):
                self._replicas = random_replicas(client, REPLICAS)
            wanted = {(NAME, index): self._replicas for index in self._indexes}
            while wanted:
                accepted = yield from reassign(client, wanted)
                wanted = {partition: nodes for partition, nodes in wanted.items() if partition not in accepted}
                yield client.pause()

    def _free_disks(self) -> Program:
        """Let a tiered topic keep no uploaded segment on its disks."""
        settings = {"local.retention.bytes": "0"}
        evidence = self._run.operator.evidence
        while self._is_tiered and not settings.items() <= evidence.image.settings(TOPIC_RESOURCE, NAME).items():
            yield from self._client.request(alteration(TOPIC_RESOURCE, NAME, settings), REQUEST_MS)
            yield self._client.pause()

    def _erase(self) -> Program:
        """Delete the topic, and try once to remove it from the trash."""
        topic = self._topic
        if topic is None:
            return
        while self._topic is not None:
            yield from self._client.request(DeleteTopicsRequest(topics=(DeleteTopicState(name=NAME),)), REQUEST_MS, 6)
            yield self._client.pause()
        yield from self._client.request(EmptyTrashRequest(topic_ids=(topic.topic_id,)), REQUEST_MS)
