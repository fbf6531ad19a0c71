"""Which peers that close during a TLS handshake get a warning."""

import pytest

from odradek.core.types import MS
from odradek.io.broker.network.tls.closings import PEERS_MAX, Closings


@pytest.mark.parametrize(
    ("times_ms", "is_persistent"),
    [([0, 1000, 2000, 3000], True), ([0, 30_000], True), ([0, 0, 1, 50], False), ([0, 600_000], False)],
    ids=["quick retries", "slow retries", "one stop", "two stops"],
)
def test_only_a_peer_that_keeps_closing_is_reported(times_ms, is_persistent):
    closings = Closings()

    assert [closings.record("SSL", "peer", time_ms * MS) for time_ms in times_ms][-1] == is_persistent


def test_a_completed_handshake_begins_a_new_series():
    closings = Closings()
    closings.record("SSL", "peer", 0)
    closings.forget("SSL", "peer")

    assert not closings.record("SSL", "peer", 10_000 * MS)


def test_a_crowd_of_peers_displaces_the_oldest():
    closings = Closings()
    for peer in range(PEERS_MAX + 1):
        closings.record("SSL", str(peer), 0)

    assert [closings.record("SSL", peer, 10_000 * MS) for peer in ("1", "0")] == [True, False]
