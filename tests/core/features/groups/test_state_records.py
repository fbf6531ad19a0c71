import pytest

from odradek.core.features.groups.stored.schema import ForeignKey, read_key
from odradek.core.features.groups.stored.state_records import (
    RECORD_KINDS,
    GroupRecordKind,
    RecordKey,
    encode_record_key,
)
from tests.support.stored_groups import restated, stored_groups_with

KEY = RecordKey("gä", 999, "m")


@pytest.fixture(autouse=True)
def kind(monkeypatch):
    monkeypatch.setitem(RECORD_KINDS, KEY.kind, GroupRecordKind("test", True, ""))


def test_a_key_is_its_kind_and_two_strings_and_any_other_bytes_are_foreign():
    data = encode_record_key(KEY)

    assert data == b"\x03\xe7\0\3g\xc3\xa4\0\1m"
    assert read_key(data) == KEY
    for wrong in (data + b"x", data.replace(b"\xa4", b"x"), *[data[:size] for size in range(2, len(data))]):
        assert read_key(wrong) == ForeignKey(wrong)


def test_a_row_is_restated_as_it_was_read_until_its_tombstone():
    stored_groups = stored_groups_with({})
    stored_groups.apply(encode_record_key(KEY), b"newer")
    assert (restated(stored_groups), stored_groups.type_of(KEY.group)) == ([(encode_record_key(KEY), b"newer")], "test")

    stored_groups.apply(encode_record_key(KEY), None)

    assert (restated(stored_groups), stored_groups.memory_budget.used, stored_groups.has_group(KEY.group)) == (
        [],
        0,
        False,
    )
