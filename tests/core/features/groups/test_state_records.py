import pytest

from odradek.core.features.groups.ledger.schema import ForeignKey, read_key
from odradek.core.features.groups.ledger.state_records import (
    RECORD_KINDS,
    GroupRecordKind,
    RecordKey,
    encode_record_key,
)
from tests.support.ledgers import ledger_with, restated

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
    ledger = ledger_with({})
    ledger.apply(encode_record_key(KEY), b"newer")
    assert (restated(ledger), ledger.type_of(KEY.group)) == ([(encode_record_key(KEY), b"newer")], "test")

    ledger.apply(encode_record_key(KEY), None)

    assert (restated(ledger), ledger.memory_budget.used, ledger.knows(KEY.group)) == ([], 0, False)
