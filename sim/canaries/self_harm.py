"""This module lists planted bugs by which a cluster deposes healthy leaders or a healthy controller."""

from collections.abc import Sequence
from typing import Any, Final

import attrs

from odradek.core.types import NodeId
from odradek.core.watchdog import network
from odradek.core.watchdog.blame import LinkJudgement, ObservedLink, judge
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads import bad_machine, network_day, ordinary_day
from odradek.sim.workloads.table import extended
from odradek.sim.world.randomness import stream


def _backfill(plan: Plan) -> Plan:
    """Return a day without faults, on which consumers of old records fill the link of a leader."""
    drawn = draw_plan(plan.seed, 50_000, within=True, nodes=3)
    day = ordinary_day.with_day(drawn, "backfill", [], 500_000, stream(plan.seed, "day"))
    return attrs.evolve(day, workloads=(ordinary_day.NAME, "fast-ending"))


def _wrong_mtu(plan: Plan) -> Plan:
    """Return a plan of six nearly idle nodes on three machines, one of which loses large messages."""
    scene = Scene(plan.seed, 6, 8000)
    scene.configure({"broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000"})
    plan = extended(scene.plan, [bad_machine.NAME])
    (injector,) = plan.clients
    options = injector.options | {"episodes": [["large messages lost both ways", "follower"]]}
    return attrs.evolve(plan, clients=(attrs.evolve(injector, options=options),))


def _network_day(plan: Plan) -> Plan:
    """Return the plan that this seed draws for the workload `network-day`, at its usual length."""
    return draw_plan(plan.seed, within=True, nodes=3, workloads=(network_day.NAME, "fast-ending"))


def _any_two_reporters() -> list[Patch]:
    def count_reporters(links: Sequence[ObservedLink], *others: Any) -> LinkJudgement:
        reports: dict[NodeId, dict[NodeId, ObservedLink]] = {}
        for link in links:
            if link.has_failed:
                reports.setdefault(link.target, {})[link.source] = link
        blamed = {node: list(by_source.values()) for node, by_source in reports.items() if len(by_source) >= 2}
        return judge(links, *others)._replace(blamed=blamed)

    return [Patch(network, "judge", count_reporters)]


FENCES_WITHOUT_A_REFUSAL: Final = Edit(
    "odradek.core.metadata.process_probe", "if why is not RequestFailure.REFUSED:", "if False:"
)

SELF_HARM_CANARIES: Final = (
    Canary(
        "lock-out",
        "the limits on the connections of clients also apply to other nodes",
        ("NodesAreAdmitted",),
        list,
        nodes=3,
        workloads=("dense", "fast-ending", "full-nodes"),
        edit=Edit(
            "odradek.core.connections.client_limits", "return not self._broker.metadata.is_alone", "return False"
        ),
    ),
    Canary(
        "early-fencing",
        "a broker whose connections have closed counts as dead although its address refuses nothing",
        ("FencedInTime", "HealthyLeaderStays"),
        list,
        _network_day,
        edit=FENCES_WITHOUT_A_REFUSAL,
    ),
    Canary(
        "busy-leader",
        "a leader counts as stalled although the bytes of its response keep arriving",
        ("ImpairedByAFault", "ShrunkInTime"),
        list,
        _backfill,
        edit=Edit("odradek.core.replica.fetcher", "max(owed_since, self._progress_at) <= since", "owed_since <= since"),
    ),
    Canary(
        "two-reporters",
        "any two nodes can have a leader deposed, also those of one bad machine",
        ("HealthyLeaderStays", "ImpairedByAFault", "ShrunkInTime", "WorkingLeader"),
        _any_two_reporters,
        _wrong_mtu,
    ),
    Canary(
        "resigns",
        "a controller resigns ten seconds after its election, although all voters fetch",
        ("ControllerStays",),
        list,
        nodes=3,
        workloads=(ordinary_day.NAME, "fast-ending"),
        edit=Edit(
            "odradek.core.raft.leading",
            "if leader.wants_to_resign:",
            "if leader.wants_to_resign or now.mono > leader.since + 10_000 * MS:",
        ),
    ),
    Canary(
        "campaigns",
        "at times a voter begins a new epoch, although its leader responds",
        ("ControllerStays",),
        list,
        nodes=3,
        workloads=("dense", "fast-ending"),
        edit=Edit(
            "odradek.core.raft.following",
            "    if role.deadline <= now.mono:\n",
            "    if raft.may_campaign and role.leader_responded and raft.rng.random() < 0.01:\n"
            "        raft.become_prospective(now, out)\n"
            "        raft.become_candidate(now, out)\n"
            "        return ()\n"
            "    if role.deadline <= now.mono:\n",
        ),
    ),
)
