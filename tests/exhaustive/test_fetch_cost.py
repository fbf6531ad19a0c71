"""The bytecodes that a node executes to deliver a record do not depend on the idle partitions of its consumer."""

from collections import Counter

import pytest

from tests.exhaustive.record_cost import CountedNode
from tests.support.exchanges import batch, create, produce
from tests.support.secured import grant, limit, secured
from tests.support.tailing import SteadyConsumer, transact

pytestmark = pytest.mark.interpreted

LEAD_IN = 4
RECORDS = 4
LIBRDKAFKA = {"version": 16, "has_session": False, "isolation_level": 1}
JAVA = {"version": 18, "has_session": True}
CONSUMERS = {
    "librdkafka": LIBRDKAFKA,
    "librdkafka under a quota": LIBRDKAFKA | {"has_quota": True},
    "librdkafka behind open transactions": LIBRDKAFKA | {"has_transactions": True},
    "librdkafka with small responses": LIBRDKAFKA | {"max_bytes": 100},
    "librdkafka with fetch.min.bytes": LIBRDKAFKA | {"min_bytes": 10_000},
    "version 4": {"version": 4, "has_session": False},
    "a changing order": {"version": 11, "has_session": False, "reverses": True},
    "version 11 with a rack": {"version": 11, "has_session": False, "rack_id": "a"},
    "Java under a quota": JAVA | {"has_quota": True},
    "Java behind open transactions": JAVA | {"isolation_level": 1, "has_transactions": True},
}


def counts_of(topic_count, partitions, has_quota=False, has_transactions=False, **settings):
    """Return the bytecodes of each function, while `RECORDS` records are produced to one partition and fetched."""
    lab, root, app = secured()
    grant(root, "READ TOPIC *")
    for number in range(topic_count):
        create(root, f"t{number}", partitions)
    topics = [lab.node.broker.topics[f"t{number}"] for number in range(topic_count)]
    if has_quota:
        limit(root, {"user": "app"}, consumer_byte_rate=1e6)
    if has_transactions:
        for leader in topics[0].leaders[1:]:
            transact(lab, leader)
    lab.sleep(5_000)
    consumer = SteadyConsumer(app, topics, **settings)
    counts = Counter()
    for number in range(LEAD_IN + RECORDS):
        if number == LEAD_IN:
            lab.node = CountedNode(lab.node, counts)
        consumer.send()
        produce(root, "t0", batch(b"v"))
        if not app.responses_waiting():
            lab.sleep(500)
        assert consumer.take() == 1
    return counts


def cost(topic_count, partitions, consumer):
    return counts_of(topic_count, partitions, **consumer).total() / RECORDS


@pytest.mark.parametrize("name", CONSUMERS)
def test_idle_partitions_cost_no_bytecodes(name):
    narrow, wide = cost(2, 10, CONSUMERS[name]), cost(2, 110, CONSUMERS[name])

    assert narrow > 1_000
    assert wide - narrow < 100, "200 further partitions"


def test_an_idle_topic_costs_few_bytecodes():
    assert (cost(110, 1, LIBRDKAFKA) - cost(10, 1, LIBRDKAFKA)) / 100 < 150


@pytest.mark.parametrize("consumer", [LIBRDKAFKA, JAVA], ids=["librdkafka", "Java"])
def test_read_committed_and_a_quota_keep_a_consumer_off_the_general_path(consumer):
    counts = counts_of(1, 10, **consumer | {"isolation_level": 1, "has_quota": True})

    functions = {code.co_qualname for code in counts}
    assert "newest_batches" in functions
    assert "FetchCall.__init__" not in functions
