"""WriteTxnMarkers."""

from typing import Any

import pytest

from odradek.core import effects as ef
from tests.support.transacting import release_appends, with_producer


def code(response: Any) -> int:
    return response.markers[0].topics[0].partitions[0].error_code


@pytest.mark.parametrize("durability", ["sync", "replicated", "interval"])
def test_the_only_replica_syncs_a_marker_before_it_acknowledges_it(durability: str) -> None:
    lab, p = with_producer(config={"durability": durability})
    p.write(b"a")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    p.client.send(p.marking())
    assert p.client.responses_waiting() == 0
    release_appends(lab)
    assert code(p.client.take()) == 0
