"""The bench of a fail-over still runs, with just more partitions than one portion."""

from tests.bench.failover import phases


def test_only_the_killed_broker_is_fenced_and_the_controller_keeps_its_office():
    counts = [(phase.fencings, phase.quorum_elections, phase.forced_hand_overs) for phase in phases(1200)]

    assert counts == [(1, 0, 0), (0, 0, 0), (0, 0, 0), (0, 0, 0)]
