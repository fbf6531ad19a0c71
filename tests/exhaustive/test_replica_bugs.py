"""These tests plant published bugs of Kafka's replication, one at a time. The random walk must find each bug by name,
and only when it is planted.

Each test removes one safeguard. The comment above its row gives the Kafka issue, or the rule that it breaks.

Not here: KAFKA-7164, which cannot be planted: a follower validates at every fetch and keeps no memory of having done
so.  Nor KAFKA-9338: a fetch session keeps a partition's position and epoch as one value, and a leader refuses a
fetch without an epoch.  That a leader counts no fetch of a process that was replaced, the other half of R15, is missed
too rarely for walks of this length; `test_leader` asks for it directly.
"""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.sim.canaries.clusters import CLUSTER_CANARIES
from tests.core.replica.replica_truth import Controller
from tests.core.replica.replica_world import World, drawn
from tests.support.walks import Bug, InvariantBroken, always, named

Patch = pytest.MonkeyPatch


def as_among_nodes(name: str) -> Callable[[Patch], None]:
    """The bug that is planted in whole nodes, too."""
    (canary,) = [planted for planted in CLUSTER_CANARIES if planted.id == name]

    def plant(patch: Patch) -> None:
        for owner, attribute, value in canary.plant():
            patch.setattr(owner, attribute, value)

    return plant


def partition_epoch_not_compared(patch: Patch) -> None:
    patch.setattr(Controller, "is_current", always(True))


def fenced_replica_joins(patch: Patch) -> None:
    patch.setattr(Controller, "is_eligible", Controller.is_same_life)


def replaced_replica_joins(patch: Patch) -> None:
    patch.setattr(Controller, "is_same_life", always(True))


def last_replica_stays(patch: Patch) -> None:
    without = Controller.without
    patch.setattr(Controller, "without", lambda self, node, even_last: without(self, node, False))


def registration_changes_nothing(patch: Patch) -> None:
    def register(self: Controller, node: Any) -> int:
        self.epochs += 1
        self.brokers[node] = self.brokers[node]._replace(epoch=self.epochs)
        return self.epochs

    patch.setattr(Controller, "register", register)


FLAPS = {"elections": 15.0, "learn_ms": (1, 20), "delay_ms": (0.5, 40), "writes": 100, "partitions": 3}
"""Leaders that change often, and learn of it late."""

FENCES = {"fences": 10.0, "alter_ms": (1, 400), "partitions": 3}
"""Brokers whose heartbeats the controller misses, while requests to it are delayed."""

LOSSES = {"sync": False, "min_isr": 2, "nodes": 3, "crashes": 5.0, "power": 1, "partitions": 3}
"""Machines that lose what they had not synced, never more than one at a time."""

TAILS = FLAPS | {"learn_ms": (60,), "nodes": 3, "min_isr": 1, "writes": 200}
"""Leaders that go on writing when another one is elected."""

ALONE = LOSSES | {"crashes": 0, "fences": 8.0, "elections": 0, "stops": 0, "writes": 150, "murphy": 0.3}
"""Leaders that are alone in the ISR, and crash."""

SLOW = LOSSES | {"crashes": 0.5, "alter_ms": (600,), "delay_ms": (0.5, 40), "murphy": 0.5}
"""Messages that are on their way for longer than a process runs."""

BUGS = (
    # KIP-101: a follower truncates by leader epochs, not to its high watermark.
    Bug("R1", as_among_nodes("R1"), ("CandidateCompleteness",), FLAPS),
    # KIP-279, KAFKA-6361: the leader responds with its largest epoch up to the requested one.
    Bug("R2", as_among_nodes("R2"), ("LogMatching", "CandidateCompleteness", "Converges"), FLAPS),
    # KIP-320, KAFKA-7395: a fetch is fenced by its leader epoch.
    Bug("R3", as_among_nodes("R3"), ("FetchFenced",), FLAPS | {"learn_ms": (1, 80), "nodes": 3}),
    # KAFKA-7128: a replica joins the ISR only beyond the start of the leader's epoch.
    Bug("R4", as_among_nodes("R4"), ("CandidateCompleteness",), FLAPS | {"fences": 10.0}),
    # KAFKA-14704: a follower truncates before it takes over the high watermark.
    Bug("R8", as_among_nodes("R8"), ("ConsistentRead", "ToldStable"), TAILS),
    # KAFKA-10706: a truncation at the end of the log cuts the epoch cache too.
    Bug("R10", as_among_nodes("R10"), ("TruncationTerminates",), FLAPS),
    # KIP-497: while a change of the ISR is pending, the high watermark waits for both sets.
    Bug("R12", as_among_nodes("R12"), ("CandidateCompleteness",), FENCES),
    # AlterPartition must name the current partition epoch (KIP-497).
    Bug("R13", partition_epoch_not_compared, ("QuorumSuperset",), FENCES | {"learn_ms": (80,), "alter_ms": (300,)}),
    # KIP-841, KAFKA-13916: a fenced replica does not join the ISR.
    Bug("R14", fenced_replica_joins, ("FencedNotInMultiIsr",), FENCES),
    # KIP-903, KAFKA-14617: a restarted replica does not join the ISR through an old request.
    Bug("R15", replaced_replica_joins, ("CandidateCompleteness",), SLOW),
    # KIP-966: the last member of the ISR is not trusted after an unclean shutdown.
    Bug("R16", last_replica_stays, ("CandidateCompleteness",), LOSSES | {"fences": 5.0}),
    # KAFKA-15021: the high watermark does not wait for a replica that may not join the ISR.
    Bug("R18", as_among_nodes("R18"), ("WriteResolved",), {"stops": 2.0}),
    # KAFKA-13207, KAFKA-7786: a follower drops a stale fetch response.
    Bug("R19", as_among_nodes("R19"), ("FencedByNewerEpoch", "TruncationTerminates"), FLAPS | {"delay_ms": (100,)}),
    # A write with acks=all is not acknowledged while the ISR is below min.insync.replicas.
    Bug("R20", as_among_nodes("R20"), ("NoLossBelowMinIsrFailures",), ALONE),
    # KAFKA-18106: the registration after an unclean shutdown changes leaders and ISRs.
    Bug("R21", registration_changes_nothing, ("OneLeaderPerEpoch", "CandidateCompleteness"), LOSSES),
)


LIKELY_SEEDS = {"R2": 10, "R3": 4, "R13": 2, "R15": 10, "R16": 2, "R19": 6}
"""For bugs that few walks show, a seed that is tried first.  A stale entry only costs time."""


def found_by(bug: Bug, seed: int) -> str:
    """The invariant that is broken in one walk; empty if none is."""
    try:
        World(seed, drawn(seed, **({"seconds": 4} | bug.plan))).run()
    except InvariantBroken as fallen:
        return fallen.name
    return ""


@pytest.mark.parametrize("bug", BUGS, ids=named)
def test_a_planted_bug_is_found_by_name(bug: Bug, monkeypatch: Patch) -> None:
    bug.plant(monkeypatch)
    seeds = sorted(range(bug.seeds), key=lambda seed: seed != LIKELY_SEEDS.get(bug.id))
    found = next(filter(None, (found_by(bug, seed) for seed in seeds)), "")
    assert found in bug.names


@pytest.mark.parametrize("bug", BUGS, ids=named)
def test_the_same_faults_without_the_bug_are_harmless(bug: Bug) -> None:
    assert found_by(bug, 1) == ""
