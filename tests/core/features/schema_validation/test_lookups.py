"""The cache of schema ids, and the limits of lookups."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.schema_validation import lookups
from odradek.core.features.schema_validation.request_check import REFRESH_MS, STALE_MS
from tests.support.exchanges import (
    batch,
    produce,
)
from tests.support.validating import ValidatingLab, framed


def test_a_new_schema_is_not_rejected_by_a_lookup_that_was_sent_before_it_was_registered():
    lab = ValidatingLab()
    early = lab.send(batch(framed(9)), lab.connect())
    lab.registry.subjects[9] = ["t-value"]

    assert lab.write(batch(framed(9))).error_code == 0
    assert lab.result(early).error_code == ErrorCode.INVALID_RECORD


def test_while_the_registry_is_down_known_ids_pass_and_unknown_ones_can_be_retried():
    lab = ValidatingLab()
    lab.write(batch(framed(1)))
    lab.registry.is_down = True
    for pause in (0, REFRESH_MS, STALE_MS):
        lab.sleep(pause)
        assert [lab.write(batch(framed(n))).error_code for n in (1, 2)] == [0, ErrorCode.REQUEST_TIMED_OUT]
    lab.registry.is_down = False

    assert lab.write(batch(framed(2))).error_code == 0
    assert [note.text for note in lab.notes if "registry" in note.text] == [
        "the schema registry is not usable, only known schema ids pass",
        "the schema registry is usable again",
    ]


@pytest.mark.parametrize(("pause", "first_code"), [(REFRESH_MS, 0), (STALE_MS, ErrorCode.INVALID_RECORD)])
def test_a_deleted_schema_leaves_the_cache(pause, first_code):
    lab = ValidatingLab()
    lab.write(batch(framed(1)))
    lab.registry.subjects[1] = []
    lab.sleep(pause)

    assert [lab.write(batch(framed(1))).error_code for _ in range(2)] == [first_code, ErrorCode.INVALID_RECORD]


def test_a_batch_of_random_ids_causes_one_lookup():
    lab = ValidatingLab()

    assert lab.write(batch(*map(framed, range(100, 3000)))).error_code == ErrorCode.INVALID_RECORD
    assert lab.lookups == [100]


def test_a_flood_of_random_ids_is_limited_and_does_not_hold_up_a_new_schema():
    lab = ValidatingLab()
    for number in range(50):
        flooder = lab.connect()
        for schema_id in range(100 + 5 * number, 105 + 5 * number):
            lab.send(batch(framed(schema_id)), flooder)
    assert len(lab.lookups) == lookups.IN_FLIGHT_MAX
    for interval in range(50):
        if interval == 40:
            lab.send(batch(framed(1)))
        lab.sleep(lookups.MISS_COST_MS)
        lab.complete_lookups()

    assert lab.result().error_code == 0
    assert len(lab.lookups) <= 1 + 50 + lookups.MISS_BURST + lookups.IN_FLIGHT_MAX


def test_a_full_queue_gives_a_retriable_error_at_once(monkeypatch):
    monkeypatch.setattr(lookups, "QUEUED_MAX", 2)
    lab = ValidatingLab()
    for number in range(lookups.IN_FLIGHT_MAX + 2):
        lab.send(batch(framed(100 + number)), lab.connect())

    assert produce(lab.client, "t", batch(framed(1))).error_code == ErrorCode.REQUEST_TIMED_OUT


def test_a_full_cache_drops_the_least_recently_used_id(monkeypatch):
    monkeypatch.setattr(lookups, "CACHED_MAX", 2)
    lab = ValidatingLab()
    lab.registry.subjects[4] = ["t-value"]
    for schema_id in (1, 2, 1, 4, 1, 2):
        lab.write(batch(framed(schema_id)))

    assert lab.lookups == [1, 2, 4, 2]
