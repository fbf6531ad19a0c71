"""`request-shapes` lets the clients of a plan send the shapes of request that real clients send: several partitions and
topics in one request, and several requests in flight on one connection.

A node has code that only such requests reach. For example, it responds to a Produce when the last of its partitions is
safe, and fails the partitions one by one. `tests/support/request_shapes.py` has the table of those shapes.

Invariant: every client still sends requests with one partition, and some clients send no others.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.clients.options import COMBINES, CONSUMERS, PRODUCERS
from odradek.sim.plans.plan import ClientPlan, Options, Plan, TopicPlan
from odradek.sim.workloads import dense, mixed, tiering, transactions
from odradek.sim.world.randomness import chosen

NAME: Final = "request-shapes"
COMBINING: Final = (*PRODUCERS, *CONSUMERS, *transactions.KINDS, mixed.KIND, "admin", "monitor", "committer")
"""The kinds of clients whose programs know the option `COMBINES`."""
SHARES: Final = (0.0, 0.3, 0.5, 0.8)
"""The values of that option."""

WIDE: Final = "wide"
WIDE_SHARE: Final = 0.5
WIDE_PARTITIONS: Final = 4
WIDE_GAP_MS: Final = 40
FIXED_LOAD: Final = frozenset({"backlog", "bad-machine", "full-nodes", "mirror", "network-day", "ordinary-day"})


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw for each client how many of its operations combine partitions or requests, unless its plan says that."""
    plan = attrs.evolve(plan, clients=tuple(_combining(plan, client, rng) for client in plan.clients))
    return with_wide_topic(plan, rng) if rng.random() < WIDE_SHARE and _lacks_shared_leaders(plan) else plan


def _lacks_shared_leaders(plan: Plan) -> bool:
    """Return whether the plan is that of a dense cluster, whose few partitions mostly have a leader each. Plans whose
    load is measured, limited or mirrored stay as they are."""
    is_dense_cluster = dense.NAME in plan.workloads and len(plan.nodes) > 1
    is_load_fixed = "bytes_per_s" in plan.net or not FIXED_LOAD.isdisjoint(plan.workloads)
    return is_dense_cluster and not is_load_fixed and not plan.beyond


def with_wide_topic(plan: Plan, rng: Random) -> Plan:
    """Add a topic with more partitions than three nodes can lead one by one, and a producer for it and the first topic.
    If their durabilities differ, the batches of one request become safe at different times."""
    producers = [client for client in plan.clients if client.kind in PRODUCERS and "dialect" not in client.options]
    candidates = [client for client in producers if client.options["acks"] == -1]
    if not candidates:
        return plan
    original = chosen(rng, candidates)
    first = plan.topics[0]
    durability = "sync" if "uneven" in plan.workloads else "replicated"  # That one may need `sync` in every topic.
    wide = TopicPlan(name=WIDE, partitions=WIDE_PARTITIONS, config={"durability": durability})
    options = original.options | {"topics": [[topic.name, topic.partitions] for topic in (first, wide)], COMBINES: 0.9}
    producer = attrs.evolve(original, name=f"{WIDE}-producer", gap_ms=WIDE_GAP_MS, options=options)
    return attrs.evolve(plan, topics=(*plan.topics, wide), clients=(*plan.clients, producer))


def _combining(plan: Plan, client: ClientPlan, rng: Random) -> ClientPlan:
    if client.kind not in COMBINING:
        return client
    options: Options = {COMBINES: chosen(rng, SHARES)} | client.options
    if client.kind == "committer" and options[COMBINES]:  # It has one topic so far.
        options["topics"] = [[topic.name, topic.partitions] for topic in plan.topics if topic.name in tiering.STANDARD]
    return attrs.evolve(client, options=options)
