"""This module plants bugs of a quorum with changing voters (KIP-853), such as KAFKA-17332 (Q4), KAFKA-14077
(Q8) and KAFKA-17067 (Q13).

They are hunted in runs that are checked against the specification KRaftReconfig, because most of them remove one guard
of an action.

Q9 (voters change before the leader has committed in its epoch) is planted in `tests/core/raft` instead. A request would
have to reach a new leader in the tenth of a second before its first record is committed. With whole nodes that happens
about once in a dozen runs, too rarely for four of five hunts to succeed.

Invariant: nothing here is reachable from production code.
"""

from typing import Any

import attrs

from odradek.core.raft import following, reconfig, voters
from odradek.core.raft import leader as quorum_leader
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.sim.canaries.clusters import always
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.plans.draw import with_changing_voters
from odradek.sim.plans.plan import FaultPlan, Options, Plan
from odradek.sim.world.randomness import between, chosen, stream

SAFETY_MS = 20_000
WRITERS = ("plain", "consumer", "admin", "registrar")


def _observers_do_not_flush() -> list[Patch]:
    original, original_flushed = following._continue_fetching, following.flushed

    def continue_fetching(raft: Any, role: Any, now: Any, out: Any) -> None:
        vars(following)["flushed"] = original_flushed if raft.is_voter else always(result=True)
        original(raft, role, now, out)
        vars(following)["flushed"] = original_flushed

    return [Patch(following, "_continue_fetching", continue_fetching)]


def _disks_not_compared() -> list[Patch]:
    def matches(voter: Any, other: Any) -> bool:
        return bool(voter.id == other.id)

    def progress_of(self: Any, voter: Any) -> Any:
        found = [position for key, position in self.replica_progress.items() if key.id == voter.id]
        return found[-1] if found else None

    return [
        Patch(voters, "matches", matches),
        Patch(quorum_leader, "matches", matches),
        Patch(RaftLeader, "progress_of", progress_of),
    ]


def _two_changes_at_once() -> list[Patch]:
    return [Patch(reconfig, "one_at_a_time", always(result=True))]


def _observers_campaign() -> list[Patch]:
    return [Patch(Raft, "may_campaign", property(lambda self: not self.stopping))]


# Conditions --------------------------------------------------------------------------------------------------------


def _busy(plan: Plan, gap_ms: int, **faults: Options) -> Plan:
    """Change the plan so that the voters change constantly, disks are slow, and one of these faults occurs every two
    seconds."""
    rng = stream(plan.seed, "busy")
    planned = []
    for at_ms in range(4000, SAFETY_MS - 1000, 2000):
        kind = chosen(rng, tuple(faults))
        options = {
            name: between(rng, *most) if isinstance(most, tuple) else most for name, most in faults[kind].items()
        }
        planned.append(FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, plan.nodes).name, options=options))
    plan = with_changing_voters(attrs.evolve(plan, safety_ms=SAFETY_MS, faults=tuple(planned), dead=()))
    return attrs.evolve(
        plan,
        tied=True,
        disk={**plan.disk, "sync_us_max": 300_000},
        clients=tuple(
            attrs.evolve(client, gap_ms=gap_ms, ops=SAFETY_MS // gap_ms, options={**client.options, "direct": True})
            if client.kind == "registrar"
            else client
            for client in plan.clients
            if client.kind in WRITERS
        ),
    )


CRASH: Options = {"down_ms": (50, 2000), "pending": False, "lag_us": 0, "mood": 0}


def _restless(plan: Plan) -> Plan:
    return _busy(plan, 50, kill=CRASH)


def _disks_lost(plan: Plan) -> Plan:
    """Change the plan so that voters lose their disks, and are replaced only after a delay."""
    return _busy(plan, 3000, kill=CRASH, wipe={"down_ms": (10, 300)})


VOTER_CANARIES: tuple[Canary, ...] = (
    Canary("Q4", "a future voter fetches again before it has flushed", ("HwMajority",), _observers_do_not_flush,
           _restless, 3),
    Canary("Q8", "a voter that lost its disk is still one",
           ("HwMajority", "LeaderCompleteness", "OnlyVotersElectOrCount"), _disks_not_compared, _disks_lost, 3),
    Canary("Q10", "two changes of the voters at once", ("AtMostOneUncommittedSet",), _two_changes_at_once, _restless,
           3),
    Canary("Q13", "an observer is a candidate", ("OnlyVotersElectOrCount",), _observers_campaign, _restless, 3),
)  # fmt: skip
