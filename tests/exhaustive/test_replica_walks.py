"""Seeded runs: crashes, power cuts, elections, late and lost messages; at the end the cluster works again."""

import pytest

from tests.core.replica.replica_world import World, drawn


@pytest.mark.parametrize("seed", range(16))
def test_all_invariants_hold_and_all_replicas_are_in_sync_again(seed: int) -> None:
    World(seed, drawn(seed, seconds=2)).run()


def test_the_same_seed_is_the_same_walk() -> None:
    steps = [World(5, drawn(5, seconds=1)).run().agenda.steps for _ in range(2)]
    assert steps[0] == steps[1]
