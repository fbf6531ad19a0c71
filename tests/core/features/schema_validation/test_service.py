"""Schema validation with idempotent producers, and on a node that does not use it."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.schema_validation import metrics
from odradek.core.features.schema_validation.request_check import STALE_MS
from tests.support.exchanges import (
    batch,
    coordinating,
    init_producer,
)
from tests.support.transacting import ONE_SHARD, another
from tests.support.validating import ValidatingLab, framed


def two_batches(lab, first_id):
    """The first two batches of a new producer. The second is a tombstone, which needs no lookup."""
    producer = {"producer_id": init_producer(lab.client), "producer_epoch": 0}
    return batch(framed(first_id), base_sequence=0, **producer), batch(None, base_sequence=1, **producer)


@pytest.mark.parametrize(("first_id", "offsets"), [(1, [0, 1]), (9, [-1, 0])])
def test_the_second_batch_of_a_new_producer_waits_for_the_verdict_on_the_first(first_id, offsets):
    lab = ValidatingLab()
    batches = two_batches(lab, first_id)
    lab.registry.is_down = True
    codes = [lab.write(data).error_code for data in batches]
    lab.registry.is_down = False

    assert codes == [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER]
    assert [lab.write(data).base_offset for data in batches] == offsets


def test_the_retry_of_a_written_batch_succeeds_although_its_schema_was_deleted():
    lab = ValidatingLab()
    first, _ = two_batches(lab, 1)
    lab.write(first)
    del lab.registry.subjects[1]
    lab.sleep(STALE_MS)

    assert lab.write(first).base_offset == 0


def test_the_metrics_count_rejected_batches_lookups_and_failed_lookups():
    lab = ValidatingLab()
    for schema_id in (1, 1, 8, 9):
        lab.write(batch(framed(schema_id)))
    lab.registry.is_down = True
    lab.write(batch(framed(2)))

    assert [metric.read(state) for state in metrics.used(lab) for metric in metrics.TABLES[0].sums] == [2, 4, 1]


@pytest.mark.parametrize("v2", [False, True])
def test_a_batch_is_not_written_if_its_transaction_ends_during_the_lookup(v2):
    lab = ValidatingLab(ONE_SHARD)
    lab.client.request(coordinating("x", 6, 1))
    producer = another(lab, "x", v2)
    if not v2:
        producer.add(0)
    waiting = lab.connect()
    waiting.send(*producer.producing(framed(1)))
    assert lab.lookups == [1]

    assert producer.end(commit=False) == 0

    assert lab.result(waiting).error_code != 0
    assert not lab.node.broker.leader_of("t", 0).log.producers.txns.open


def test_the_feature_is_not_loaded_while_no_topic_validates():
    lab = ValidatingLab(confluent_value_schema_validation="false")

    assert lab.write(batch(b"text")).error_code == 0
    assert "schema_validation" not in lab.node.broker.features.loaded
