"""The workload `streams` adds threads of Kafka Streams that share the tasks of a streams group (KIP-1071).

Its timeouts, mishaps and checkers are those of the workload `mixed`.

The topology never changes, only active tasks are judged, and the creation of internal topics is not simulated.

Invariant: the changelog topic exists from the start, with one partition for each stateful task.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.clients.stream_threads import CHANGELOG, GROUP, SOURCES, STATEFUL, STATELESS, stream_thread
from odradek.sim.plans.plan import Options, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import mixed
from odradek.sim.world.randomness import between, chosen

KIND: Final = "stream thread"


def extend(plan: Plan, rng: Random) -> Plan:
    """Add two subtopologies whose topics have no records, and two to four threads, some of which share a process."""
    session_ms = mixed.drawn_session_ms(plan, rng)
    config = mixed.timeouts("streams", session_ms, rng) | {
        "group.streams.initial.rebalance.delay.ms": str(chosen(rng, (0, 500))),
        "group.streams.num.standby.replicas": str(chosen(rng, (0, 1, 1, 2))),
    }
    sizes = dict.fromkeys((STATEFUL, CHANGELOG), between(rng, 1, 3)) | {STATELESS: between(rng, 1, 3)}
    topics = [TopicPlan(name=name, partitions=size, config={"durability": "sync"}) for name, size in sizes.items()]
    clients = []
    for client in mixed.members(plan, rng, KIND, "thread", session_ms):
        own: Options = {"process": f"process{between(rng, 0, 2)}", "loses_state": 0.3}
        clients.append(attrs.evolve(client, options={**client.options, **own}))
    return attrs.evolve(configured(plan, config, {}), topics=(*plan.topics, *topics), clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Give a run the program of the threads, and its checkers."""
    mixed.attach_group(run, KIND, stream_thread, GROUP, SOURCES)
