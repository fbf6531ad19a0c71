"""This module lists planted bugs that show only when maintenance or a lasting fault meets something else. Each was in a
release.

Plain seeds find them (`sim canaries --plain`), but need more steps than a hunt may take. So a hunt fixes some of the
choices that such a seed draws.
"""

from functools import partial
from typing import Any, Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.operating.maintenance import ADD_VOTERS, FIXED_VOTERS, NEW_DISK
from odradek.sim.plans.plan import QUORUM_PORT, Plan
from odradek.sim.workloads import lasting_fault, maintenance
from odradek.sim.workloads.table import extended
from odradek.sim.world.formatting import BOOTSTRAP_SERVERS

FOUNDS_FROM_ITS_FILE: Final = Edit(
    "odradek.core.kernel.machine_settings", "(may_found_quorum or config.controller_quorum_voters)", "True"
)
IGNORES_STARTING_VOTERS: Final = Edit("odradek.core.watchdog.watchdog", ".difference(status.reached_voters)", "")
PLACES_ON_NO_STOPPED_BROKER: Final = Edit(
    "odradek.core.controller.partitions.placement",
    "if node_id in self._absent]",
    "if node_id in self._absent and not image.brokers[node_id].in_controlled_shutdown]",
)


def with_choices(plan: Plan, workload: str, **options: Any) -> Plan:
    """Add a workload to a plan, with only the last of its clients, which gets these options."""
    drawn = extended(plan, [workload])
    client = drawn.clients[-1]
    return attrs.evolve(drawn, clients=(*plan.clients, attrs.evolve(client, options=client.options | options)))


def with_one_bootstrap_server(plan: Plan) -> Plan:
    """Return the plan with a dynamic quorum of all nodes, whose files name only the first one."""
    nodes = []
    for node in plan.nodes:
        config = {name: value for name, value in node.lives[0].config.items() if name != FIXED_VOTERS}
        life = attrs.evolve(node.lives[0], config=config | {BOOTSTRAP_SERVERS: f"n1:{QUORUM_PORT}"})
        nodes.append(attrs.evolve(node, lives=(life,)))
    return attrs.evolve(plan, nodes=tuple(nodes), voters=tuple(node.name for node in nodes))


def _new_disks(plan: Plan) -> Plan:
    plan = with_one_bootstrap_server(Scene(plan.seed, 3, 12_000).plan)
    return with_choices(plan, maintenance.NAME, tasks=[ADD_VOTERS, *[NEW_DISK] * 6])


def _ending(fault: str, plan: Plan) -> Plan:
    plan = Scene(plan.seed, 3, 4000).plan
    return with_choices(
        plan, lasting_fault.NAME, fault=fault, role="controller", requests=["topic"], meets_restart=False
    )


OVERLAP_CANARIES: Final = (
    Canary(
        "second-cluster",
        "a node with a new disk founds a cluster if it is its own only bootstrap server",
        ("OneHistory",),
        list,
        _new_disks,
        nodes=3,
        edit=FOUNDS_FROM_ITS_FILE,
    ),
    Canary(
        "controller-stays",
        "a controller whose disk hangs does not resign while another voter starts",
        ("HealthyNodesServe", "LeaderGivesWay"),
        list,
        partial(_ending, "hung disk during a restart"),
        nodes=3,
        edit=IGNORES_STARTING_VOTERS,
    ),
    Canary(
        "refused-topic",
        "no topic can be created while one of three brokers is stopped in order",
        ("RequestGranted",),
        list,
        partial(_ending, "clean stop"),
        nodes=3,
        edit=PLACES_ON_NO_STOPPED_BROKER,
    ),
)
