"""The check of the schema ids in a Produce request."""

import pytest

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.schema_validation.request_check import SHORT_WAIT_MS, STALE_MS, WAIT_MS
from odradek.core.records.build import Record, build
from tests.support.exchanges import (
    TS,
    alter,
    batch,
    booted,
    fetch,
    fetched_records,
    produce,
    produced,
)
from tests.support.validating import ValidatingLab, framed


@pytest.mark.parametrize("codec", range(5))
def test_a_batch_with_an_id_of_another_subject_is_rejected_with_the_reason_and_the_records(codec):
    lab = ValidatingLab()

    result = lab.write(batch(framed(1), framed(3), None, framed(3), compression=codec))

    assert result.error_code == ErrorCode.INVALID_RECORD
    assert "schema id 3 is not registered under the subject t-value" in result.error_message
    assert [error.batch_index for error in result.record_errors] == [1, 3]
    assert lab.write(batch(framed(1), None, framed(2), compression=codec)).base_offset == 0


def test_values_without_an_id_are_rejected_without_a_lookup():
    lab = ValidatingLab()

    result = lab.write(batch(b"", framed(1), b"\0\0\0\1", b'{"a": 1}', b"\1too short"))

    assert [error.batch_index for error in result.record_errors] == [0, 2, 3, 4]
    assert lab.lookups == []
    assert lab.noted("batch rejected for a schema id")


def test_keys_have_their_own_setting_and_subject():
    lab = ValidatingLab(confluent_key_schema_validation="true", confluent_value_schema_validation="false")

    codes = [lab.write(batch(b"text", key=key)).error_code for key in (framed(3), None, framed(1))]

    assert codes == [0, 0, ErrorCode.INVALID_RECORD]


@pytest.mark.parametrize(("in_header", "value", "code"), [(1, b"text", 0), (9, framed(1), ErrorCode.INVALID_RECORD)])
def test_an_id_in_a_header_wins(in_header, value, code):
    record = Record(0, TS, None, value, ((b"__value_schema_id", framed(in_header)[:5]),))

    assert ValidatingLab().write(bytes(build([record]))).error_code == code


def test_later_batches_of_the_connection_wait_for_a_lookup_and_other_connections_do_not():
    lab = ValidatingLab()
    lab.write(batch(framed(1)))
    for schema_id in (2, 1, 9, 1):
        lab.send(batch(framed(schema_id)))

    assert produce(lab.connect(), "t", batch(framed(1))).base_offset == 1
    assert [lab.result().base_offset for _ in range(4)] == [2, 3, -1, 4]


def test_no_batch_overtakes_a_waiting_one_when_the_validation_is_turned_off():
    lab = ValidatingLab()
    lab.send(batch(framed(1)))
    alter(lab.connect(), TOPIC_RESOURCE, "t", confluent_value_schema_validation=None)
    lab.send(batch(b"text"))

    assert [lab.result().base_offset for _ in range(2)] == [0, 1]


def test_a_batch_with_hundreds_of_valid_ids_passes():
    lab = ValidatingLab()
    lab.registry.subjects = {schema_id: ["t-value"] for schema_id in range(200)}

    assert lab.write(batch(*map(framed, range(200)))).error_code == 0
    assert lab.lookups == list(range(200))


def test_a_registry_that_hangs_gives_a_retriable_error_and_its_late_result_is_cached():
    lab = ValidatingLab()
    lab.send(batch(framed(1)))
    lab.sleep(WAIT_MS)

    assert produced(lab.client.take()).error_code == ErrorCode.REQUEST_TIMED_OUT
    assert lab.write(batch(framed(1))).base_offset == 0
    assert lab.lookups == [1]


def test_a_stale_id_passes_if_the_registry_hangs():
    lab = ValidatingLab()
    lab.write(batch(framed(1)))
    lab.sleep(STALE_MS)
    lab.send(batch(framed(1)))
    lab.sleep(SHORT_WAIT_MS)

    assert produced(lab.client.take()).error_code == 0


@pytest.mark.parametrize(("acks", "written"), [(0, [framed(1), framed(2)]), (-1, [])])
def test_after_a_disconnect_only_valid_batches_with_acks_0_are_written(acks, written):
    lab = ValidatingLab()
    for schema_id in (1, 9, 2):
        lab.send(batch(framed(schema_id)), acks=acks)
    lab.client.close()
    lab.complete_lookups()

    assert [record.value for record in fetched_records(fetch(lab.connect(), "t", 0))] == written
    assert not lab.node.broker.scheduler.suspended
    assert lab.node.broker.backlog.bytes == 0


def test_a_broker_without_a_registry_gives_a_retriable_error_that_names_the_setting():
    lab, client = booted(files=ValidatingLab().stop())

    result = produce(client, "t", batch(framed(1)))

    assert result.error_code == ErrorCode.REQUEST_TIMED_OUT
    assert "confluent.schema.registry.url" in result.error_message
    assert lab.noted("a topic validates schema ids, but this broker has no registry")
    assert alter(client, TOPIC_RESOURCE, "t", retention_ms="5000").error_code == 0
