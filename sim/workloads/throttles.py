"""The workload `throttles` throttles replication while replicas move and catch up (KIP-73).

During the faults it only changes the throttles, and the other checkers judge the run. Rates are checked when the
cluster has settled after the faults (every partition has a leader, and all live replicas are in sync).

Invariant: a throttled replica copies no faster than the rate (`ThrottleHolds`). It copies at about that rate, without
delay once it is in sync, and freely when the throttle is lifted (`ThrottleYields`).
"""

from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.replica.throttle import DEBT_NS
from odradek.core.types import MS
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.operators import (
    POLL_MS,
    RATE,
    SEGMENT_BYTES,
    SIDES,
    THROTTLED,
    Abandoned,
    Operator,
    Settings,
    altered,
    number_of,
    scene_programs,
)
from odradek.sim.plans.plan import ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

KIND: Final = "throttler"
HOLDS, YIELDS = "ThrottleHolds", "ThrottleYields"
CHANGED, PACED, LIFTED = "throttles changed", "throttled copies judged", "lifted throttles judged"
BATCHES: Final = 10
BURST_MS: Final = 2000
"""The length of a burst: a throttle may save up unused bytes for this long."""
COPY_MS_MAX: Final = 45_000
"""The longest time to copy all batches. It covers Kafka's window of 11 s, the time that the rate needs, and a slow
fetch for each batch."""
ACK_MS: Final = 8000
"""The timeout of a produce request. It is less than Kafka's quota window of 11 s, for which a far exceeded throttle
delays a replica, so such a delay shows as a timeout."""
BUSY_SHARE: Final = 0.75
"""The share of the fault phase in which throttles change. After it nothing is throttled, so that replicas catch up in
the usual time."""


def fits(plan: Plan) -> bool:
    """The workload fits plans with several nodes whose metadata is never lost."""
    return len(plan.nodes) > 1 and not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add a client that throttles the standard topics, whose replicas the mover reassigns. Followers then have
    backlogs, and in half of the plans they process a response in several steps."""
    gap_ms = chosen(rng, (300, 1500))
    options = {
        "topics": [[topic.name, topic.partitions] for topic in plan.topics[:3]],
        "ms": plan.safety_ms * BUSY_SHARE,
    }
    ops = max(1, plan.safety_ms // gap_ms)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=1000, ops=ops, gap_ms=gap_ms, options=options)
    plan = configured(plan, {}, {"replica_batches_per_step": chosen(rng, (1, 2000))})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the programs. The client that changes the throttles must remove them before the cluster settles."""
    run.programs[KIND] = throttler
    run.disturbers += [client for client in run.clients if client.plan.kind == KIND]
    run.last_programs[:0] = scene_programs(run.hosts, {"paced": paced, "lifted": lifted})


def throttler(client: Client) -> Program:
    """Randomly set and remove the throttle rates of brokers and the throttled replicas of topics. Remove all of them at
    the end."""
    rng, topics = client.rng, client.plan.options["topics"]
    while client.more() and client.world.plan_clock.now < client.plan.options["ms"] * MS:
        side, (topic, count) = chosen(rng, SIDES), chosen(rng, topics)
        if rng.random() < 0.5:
            rate = chosen(rng, (None, "2000", "5000", "50000"))
            done = yield from altered(client, BROKER_RESOURCE, chosen(rng, client.nodes), {RATE.format(side): rate})
        else:
            replicas = [f"{at}:{number_of(node)}" for at in range(count) for node in client.nodes if rng.random() < 0.6]
            named = chosen(rng, (None, "*", ",".join(replicas) or None))
            done = yield from altered(client, TOPIC_RESOURCE, topic, {THROTTLED.format(side): named})
        client.world.count(CHANGED, done)
        yield client.gap()
    client.activity = "removing throttles"
    resources = [(TOPIC_RESOURCE, topic, THROTTLED) for topic, _ in topics] + [
        (BROKER_RESOURCE, node, RATE) for node in client.nodes
    ]
    for kind, name, setting in resources:
        while not (yield from altered(client, kind, name, {setting.format(side): None for side in SIDES})):
            yield client.pause()


class Copy:
    """This is a scene in which a second replica is added to a filled partition, under the throttle of the leader or of
    the follower."""

    def __init__(self, operator: Operator) -> None:
        self.operator = operator
        self.world = operator.client.world
        self.side = chosen(operator.client.rng, SIDES)
        self.pair = operator.nodes[:2]
        self.node = self.pair[SIDES.index(self.side)]
        """The broker whose throttle rate limits this copy."""
        self.began = 0

    def begin(self, rate: int) -> Program:
        """Create and fill a partition with one replica, set the replication throttle to `rate` bytes a second, and add
        the second replica by a reassignment."""
        operator = self.operator
        named = chosen(operator.client.rng, ("*", f"0:{number_of(self.node)}", f"1:9,0:{number_of(self.node)}"))
        yield from operator.create(self.pair[:1], {THROTTLED.format(self.side): named})
        yield from operator.fill(BATCHES)
        yield from operator.set(BROKER_RESOURCE, self.node, {RATE.format(self.side): str(rate)})
        self.began = self.world.now
        yield from operator.reassign(self.pair)

    @property
    def size(self) -> int:
        """The bytes that the new replica has."""
        replica = self.operator.replica(self.pair[1])
        return 0 if replica is None else replica.log.size

    def fail(self, rule: str, what: str) -> None:
        """Report that the throttled copy broke `rule`, by raising `Violation`. If the leader or the settings have
        changed meanwhile, the test proves nothing, and `Abandoned` is raised instead."""
        size = self.operator.leader.log.size
        if not self.operator.settings_applied():
            raise Abandoned
        passed = f"{self.size} of {size} bytes in {(self.world.now - self.began) // MS} ms"
        raise Violation(rule, f"{self.pair[1]} has copied {passed}, {what} of {self.node} as {self.side}")

    def check_rate(self, rate: int) -> None:
        """Check that the copy has not been faster than `rate` allows. However low that is, one batch may pass in each
        of the throttle's windows."""
        passed_ns = self.world.now - self.began
        by_rate = rate * (passed_ns // MS + BURST_MS) // 1000
        if self.size > SEGMENT_BYTES + max(by_rate, passed_ns // DEBT_NS * SEGMENT_BYTES):
            self.fail(HOLDS, f"under the rate {rate}")

    def finish(self, rate: int | None) -> Program:
        """Wait until the new replica has caught up, and check that the copy respects `rate`. The time limit counts from
        the first copied batch, because a connection that the faults left half open delays that batch."""
        yield from self.operator.until(lambda: self.size)
        until = self.world.now + COPY_MS_MAX * MS
        self.operator.client.advances += 1
        while True:
            if rate is not None:
                self.check_rate(rate)
            if self.size >= self.operator.leader.log.size:
                return
            if self.world.now > until:
                self.fail(YIELDS, "after the end of the throttle" if rate is None else f"under the rate {rate}")
            yield Sleep(POLL_MS)


def paced(operator: Operator) -> Program:
    """Check that a throttled copy takes the time that the rate implies, and that no rate delays the replica once it is
    in sync."""
    copy, rate = Copy(operator), chosen(operator.client.rng, (900, 1300))
    yield from copy.begin(rate)
    yield from copy.finish(rate)
    copy.world.count(PACED)

    yield from operator.until(lambda: len(operator.leader.isr) == 2)
    yield from operator.set(BROKER_RESOURCE, copy.node, {RATE.format(copy.side): "1"})
    epoch, in_sync = operator.leader.partition_epoch, len(operator.leader.isr) == 2
    for _ in range(3 if in_sync else 0):
        code = yield from operator.produce(-1, ACK_MS)
        isr_change_pending = operator.leader.followers is not None and operator.leader.followers.proposed_isr
        if code == ErrorCode.REQUEST_TIMED_OUT and operator.leader.partition_epoch == epoch and not isr_change_pending:
            copy.fail(YIELDS, "and waits in the ISR for the throttle")


def lifted(operator: Operator) -> Program:
    """Check that a copy finishes after a throttle that lets almost nothing pass is removed, is raised, or no longer
    names the replica."""
    copy = Copy(operator)
    yield from copy.begin(1)
    yield Sleep(1500)
    copy.check_rate(1)

    rate, named, own = RATE.format(copy.side), THROTTLED.format(copy.side), number_of(copy.node)
    changes: list[tuple[int, str, Settings]] = [
        (BROKER_RESOURCE, copy.node, {rate: None}),
        (BROKER_RESOURCE, copy.node, {rate: "1000000"}),
        (TOPIC_RESOURCE, operator.topic, {named: None}),
        (TOPIC_RESOURCE, operator.topic, {named: f"1:{own},0:{own + 1}"}),
    ]
    yield from operator.set(*chosen(operator.client.rng, changes))
    yield from copy.finish(None)
    copy.world.count(LIFTED)
