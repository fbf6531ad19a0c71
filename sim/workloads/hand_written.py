"""`hand-written` gives the nodes of a cluster their addresses as people write them.

Other plans name every host and every controller in every file. Here a listener may have no host, the name of a machine
may be known only to itself, and the bootstrap servers may be just the first controller. Such a node completes its
settings with the code of `odradek serve` (`core/kernel/advertised.py`), and its disk is formatted with that of `odradek
format` (`core/metadata/first_snapshot.py`).

Invariant: the manual allows each of these files, so every rule of a run applies. `OneHistory` in `checkers/quorum.py`
checks that no node founds a second cluster.
"""

import re
from random import Random
from typing import Final

import attrs

from odradek.sim.operating.maintenance import FIXED_VOTERS
from odradek.sim.plans.plan import QUORUM_PORT, Life, NodePlan, Plan
from odradek.sim.workloads.lasting_fault import is_ordinary_cluster
from odradek.sim.world.faults import RESTORE_SNAPSHOT
from odradek.sim.world.formatting import BOOTSTRAP_SERVERS
from odradek.sim.world.randomness import chosen

NAME: Final = "hand-written"
NAMED: Final = "named"
"""Each listener has the address of its node."""
CANONICAL: Final = "canonical"
"""No listener has a host. Only the machine resolves its host name, but all resolve its canonical name, as in a pod of
a StatefulSet."""
PRIVATE: Final = "private"
"""No listener has a host, and only the machine resolves its name. `advertised.listeners` has the address for clients,
but the controller listener was forgotten there. A dynamic quorum survives that only with several voters, which test
each other's addresses."""
DYNAMIC_SHARE: Final = 0.5
"""The share of the plans with fixed voters that get a dynamic quorum instead, where nothing relies on fixed ones."""
ONE_SERVER_SHARE: Final = 0.6
"""The share of the dynamic quorums whose files name only one bootstrap server."""
NEEDS_FIXED_VOTERS: Final = frozenset({"lost-disks", "upgrade"})

fits = is_ordinary_cluster


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the form of the listeners, the kind of the quorum, and its bootstrap servers."""
    may_shrink = any(client.kind == "registrar" for client in plan.clients)
    form = chosen(rng, (NAMED, NAMED, CANONICAL, CANONICAL if may_shrink else PRIVATE))
    names = tuple(node.name for node in plan.nodes)
    # A node with an empty disk that is itself the only bootstrap server needs an operator.
    loses_disks = any(fault.kind in ("wipe", RESTORE_SNAPSHOT) for fault in plan.faults)
    may_be_dynamic = all(node.is_controller for node in plan.nodes) and NEEDS_FIXED_VOTERS.isdisjoint(plan.workloads)
    if may_be_dynamic and not plan.voters and not loses_disks and rng.random() < DYNAMIC_SHARE:
        plan = attrs.evolve(plan, voters=names)
    servers: tuple[str, ...] = ()
    if plan.voters and not plan.converts_voters:
        servers = plan.voters[:1] if not loses_disks and rng.random() < ONE_SERVER_SHARE else names
    return with_addresses(plan, form, chosen(rng, ("", "0.0.0.0")), servers)


def with_addresses(plan: Plan, form: str, wildcard: str, servers: tuple[str, ...]) -> Plan:
    """Return the plan with this form of listeners on every node, and these bootstrap servers if there are any."""
    nodes = [
        attrs.evolve(
            node,
            lives=tuple(_written(life, form, wildcard, servers) for life in node.lives),
            host_name=f"{node.name}-pod",
            canonical_name=f"{node.name}-pod.cluster" if form == CANONICAL else "",
        )
        for node in plan.nodes
    ]
    return attrs.evolve(plan, nodes=tuple(nodes))


def _written(life: Life, form: str, wildcard: str, servers: tuple[str, ...]) -> Life:
    """Return the settings of a process with this form of listeners, and these bootstrap servers if there are any."""
    config = dict(life.config)
    if servers:
        config.pop(FIXED_VOTERS, None)
        config[BOOTSTRAP_SERVERS] = ",".join(f"{name}:{QUORUM_PORT}" for name in servers)
    for_clients = [listener for listener in config["listeners"].split(",") if not listener.startswith("CONTROLLER:")]
    if form == PRIVATE and for_clients:
        config["advertised.listeners"] = ",".join(for_clients)
    if form != NAMED:
        config["listeners"] = re.sub(r"//[^:]*:", f"//{wildcard}:", config["listeners"])
    return attrs.evolve(life, config=config)


def form_of(node: NodePlan) -> str:
    """Return the form of a node's listeners."""
    if node.canonical_name:
        return CANONICAL
    return NAMED if f"//{node.name}:" in node.lives[0].config["listeners"] else PRIVATE


def describe(node: NodePlan) -> str:
    """Return a few words on how a node's file names addresses."""
    config = node.lives[0].config
    form = form_of(node)
    if FIXED_VOTERS in config:
        return f"{form} hosts, fixed voters"
    return f"{form} hosts, {'all bootstrap servers' if ',' in config[BOOTSTRAP_SERVERS] else 'one bootstrap server'}"
