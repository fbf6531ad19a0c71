"""A slice of `copying.py`: the application, its coordinator and a leader are killed once each."""

import pytest

from tests.compat.copying import copy_under_kills
from tests.compat.transactors import TRANSACTORS

CASES = [("aiokafka", None), ("librdkafka", None), ("librdkafka", "consumer")]


@pytest.mark.parametrize(("library", "protocol"), CASES)
def test_every_record_is_copied_exactly_once_through_kills(library, protocol):
    client = TRANSACTORS[library].having({"group.protocol": protocol} if protocol else {})
    verdict, wrong, events = copy_under_kills(client, records=2_000, kills=3, seed=1)

    assert verdict.valid, verdict.text()[:5_000]
    assert wrong == {}
    assert events["starts of the application"] >= 2
    assert events["aborts"] > 0
