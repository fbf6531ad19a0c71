"""The workload `walkthroughs` plays some walkthroughs at the end of a run: scripted checks of the manual's promises,
each on small clusters of its own. A plan lists each as a client, so that shrinking can remove it.

No seed draws this workload. The walkthroughs are about 200 modules, so they are imported only when one is needed.

Invariant: a walkthrough takes the same steps in every plan that has the same seed.
"""

from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final

import attrs

from odradek.sim.clients.client import Client, Program
from odradek.sim.plans.plan import PORT, ClientPlan, Life, NodePlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world.durations import shortened
from odradek.sim.world.slices import lowered

if TYPE_CHECKING:
    from odradek.sim.walkthroughs.table import Walkthrough

NAME, KIND = "walkthroughs", "walkthrough"
SHARE, SHARE_WITH_FEATURE = 0.1, 0.4
"""The probability that a plan has a given walkthrough: without the workload of its feature, and with it."""
PLAYED: Final = "walkthroughs played"
NOTE_PREFIX: Final = "in a walkthrough: "
"""This prefix sets the notes of walkthroughs apart from those of the plan's own nodes, in the outcome of a run."""


def load_walkthroughs() -> dict[str, Walkthrough]:
    """Import the walkthroughs, and return them by name."""
    from odradek.sim.walkthroughs.table import WALKTHROUGHS  # noqa: PLC0415 - start-up time

    return WALKTHROUGHS


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the walkthroughs of a plan."""
    drawn = [
        _entry(name)
        for name, walkthrough in load_walkthroughs().items()
        if rng.random() < (SHARE_WITH_FEATURE if walkthrough.feature in plan.workloads else SHARE)
    ]
    return attrs.evolve(plan, clients=(*plan.clients, *drawn))


def _entry(name: str) -> ClientPlan:
    return ClientPlan(name=name, kind=KIND, start_ms=0, ops=1, gap_ms=1, options={})


def names_in(plan: Plan) -> list[str]:
    """Return the names of the walkthroughs of a plan."""
    return [client.name for client in plan.clients if client.kind == KIND]


def without_walkthroughs(plan: Plan) -> Plan:
    return attrs.evolve(plan, clients=tuple(client for client in plan.clients if client.kind != KIND))


def walkthrough_plan(name: str, seed: str) -> Plan:
    """Return the smallest plan that plays this walkthrough as the seed does. Its one node has nothing to do."""
    from odradek.sim.walkthroughs.cluster import DISK  # noqa: PLC0415 - start-up time
    from odradek.sim.walkthroughs.sandbox import NET  # noqa: PLC0415

    life = Life(config={"node.id": "1", "listeners": f"PLAINTEXT://n1:{PORT}"}, limits={})
    return Plan(
        seed=seed,
        beyond=False,
        safety_ms=0,
        liveness_ms=1000,
        off=(),
        nodes=(NodePlan(name="n1", lives=(life,)),),
        topics=(),
        clients=(_entry(name),),
        faults=(),
        net=NET,
        disk=DISK,
        workloads=(NAME,),
    )


def walkthrough_command(name: str, seed: str) -> str:
    """Return the command that runs `walkthrough_plan`."""
    return f"sim run --seed {seed} --walkthrough {name}"


def attach(run: Simulation) -> None:
    """Replace the clients that stand for walkthroughs by one program at the end of the run."""
    run.clients[:] = [client for client in run.clients if client.plan.kind != KIND]
    run.last_programs.append((NAME, partial(_play_all, run)))


def _play_all(run: Simulation, client: Client) -> Program:
    from odradek.sim.walkthroughs.table import play  # noqa: PLC0415 - start-up time

    notes = next(iter(run.hosts.values())).notes
    for name in names_in(run.plan):
        with shortened({}), lowered({}):  # A walkthrough checks the numbers that the manual names.
            played_notes = play(name, run.world)
        for text, count in played_notes.items():
            notes[NOTE_PREFIX + text] = notes.get(NOTE_PREFIX + text, 0) + count
        run.world.count(PLAYED)
    yield from ()
