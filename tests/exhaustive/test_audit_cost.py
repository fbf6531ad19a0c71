"""The audit log adds at most 1 % to the bytecodes of a small Produce or Fetch."""

from collections import Counter

import pytest

from tests.exhaustive.record_cost import CountedNode
from tests.support.audited import AUDITING
from tests.support.exchanges import batch, booted, create, produce
from tests.support.tailing import SteadyConsumer

pytestmark = pytest.mark.interpreted

LEAD_IN = 4
RECORDS = 20
CONSUMERS = {
    "in a session": {"version": 18, "has_session": True},
    "without a session": {"version": 16, "has_session": False},
    "general path": {"version": 18, "has_session": True, "min_bytes": 2},
}


def costs(config, consumer):
    """Return the bytecodes of one Produce and of one Fetch, each with one record. The Fetch does not wait, which makes
    it the cheapest."""
    lab, client = booted(config=config)
    create(client, "t")
    reader = SteadyConsumer(lab.connect(), [lab.node.broker.topics["t"]], **consumer)
    node, writing, reading = lab.node, Counter(), Counter()
    for number in range(LEAD_IN + RECORDS):
        if number == LEAD_IN:
            writing.clear()
            reading.clear()
        lab.node = CountedNode(node, writing)
        produce(client, "t", batch(b"v"))
        lab.node = CountedNode(node, reading)
        reader.send()
        assert reader.take() == 1
        lab.node = node
        lab.sleep(1)
    return writing.total() / RECORDS, reading.total() / RECORDS


@pytest.mark.parametrize("consumer", CONSUMERS)
def test_the_audit_log_costs_a_small_request_at_most_one_percent(consumer):
    for without, audited in zip(costs({}, CONSUMERS[consumer]), costs(AUDITING, CONSUMERS[consumer]), strict=True):
        print(without, audited)
        assert 500 < audited <= without * 1.01
