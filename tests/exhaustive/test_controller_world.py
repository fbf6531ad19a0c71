"""The controller among brokers that crash and learn of changes late; and that the simulation notices a missing
safeguard.

Published bugs of Kafka's controller are planted one at a time.  Each is found by name.
"""

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.controller.brokers import brokers, in_sync
from odradek.core.controller.partitions import partitions
from tests.core.controller.controller_world import MAY_REST, World, walk
from tests.support.walks import Bug, InvariantBroken, named

Patch = pytest.MonkeyPatch
STEPS = 400
LIVES = 100
"""A bug must be found in this many runs of this many steps: the rarest, R13, takes 5,000 steps in the median."""


@given(st.sampled_from(["replicated", "sync"]), st.lists(st.integers(0, 2**20), max_size=100))
def test_whatever_happens_nothing_that_was_told_is_lost(durability: str, numbers: list[int]) -> None:
    world = World(durability)
    walk(world, numbers)
    world.check_twin()


def wander(seed: int, durability: str, lives: int) -> tuple[int, str | None]:
    """Several runs, one after the other; returns the number of steps, and the invariant that was broken."""
    rng = Random(seed)
    for life in range(lives):
        world = World(durability, [kind for kind in MAY_REST if rng.random() < 0.5])
        for step in range(STEPS):
            try:
                walk(world, [rng.randrange(2**30)])
            except InvariantBroken as wrong:
                return life * STEPS + step, wrong.name
        world.check_twin()
    return lives * STEPS, None


@pytest.mark.parametrize("durability", ["replicated", "sync"])
def test_long_walks_find_nothing(durability: str) -> None:
    assert wander(1, durability, 50) == (50 * STEPS, None)


# Planted bugs ------------------------------------------------------------------------------------------------------


def any_partition_epoch(patch: Patch) -> None:
    check = in_sync._check_epochs

    def unchecked(old: Any, leader: Any, wanted: Any) -> None:
        check(old._replace(partition_epoch=wanted.partition_epoch), leader, wanted)

    patch.setattr(in_sync, "_check_epochs", unchecked)


def fenced_replicas_join(patch: Patch) -> None:
    patch.setattr(in_sync, "_check_eligible", lambda image, states: None)


def any_process_joins(patch: Patch) -> None:
    check = in_sync._check_eligible

    def unchecked(image: Any, states: Any) -> None:
        check(image, [type(state)(broker_id=state.broker_id, broker_epoch=in_sync.ANY_EPOCH) for state in states])

    patch.setattr(in_sync, "_check_eligible", unchecked)


def the_last_replica_stands(patch: Patch) -> None:
    """Every broker that returns is taken for complete, whatever it lost."""
    terms = partitions.election_settings_of
    patch.setattr(partitions, "election_settings_of", lambda *given: terms(*given)._replace(synced=True))


def coming_back_changes_nothing(patch: Patch) -> None:
    patch.setattr(brokers, "_restart", lambda *args: None)


def eligible_for_ever(patch: Patch) -> None:
    """The ELR is kept although the high watermark moves again."""
    derive_state = partitions.derive_state

    def kept(old: Any, wanted: Any, min_insync: int, *rest: Any) -> Any:
        new = derive_state(old, wanted, min_insync, *rest)
        return new._replace(
            elr=tuple([node_id for node_id in old.elr if node_id not in new.isr and node_id in new.replicas]) or new.elr
        )

    patch.setattr(partitions, "derive_state", kept)


BUGS = (
    # AlterPartition must name the current partition epoch (KIP-497).
    Bug("R13", any_partition_epoch, ("CandidateCompleteness",)),
    # KIP-841, KAFKA-13916: a fenced replica does not join the ISR.
    Bug("R14", fenced_replicas_join, ("FencedNotInIsr", "CandidateCompleteness")),
    # KIP-903, KAFKA-14617: a restarted replica does not join the ISR through an old request.
    Bug("R15", any_process_joins, ("CandidateCompleteness",)),
    # KIP-966: the last member of the ISR is not trusted after an unclean shutdown.
    Bug("R16", the_last_replica_stands, ("CandidateCompleteness",)),
    # KAFKA-18106: the registration after an unclean shutdown changes leaders and ISRs.
    Bug("R21", coming_back_changes_nothing, ("FencedNotInIsr", "OneLeaderPerEpoch", "CandidateCompleteness")),
    Bug("KIP-966", eligible_for_ever, ("ElrOnlyBelowMinIsr", "CandidateCompleteness")),
)


@pytest.mark.parametrize("bug", BUGS, ids=named)
def test_a_planted_bug_is_found_by_name(bug: Bug, monkeypatch: Patch) -> None:
    bug.plant(monkeypatch)
    found = [wander(seed, "replicated", LIVES) for seed in range(5)]
    assert len([name for _, name in found if name in bug.names]) >= 4, found
