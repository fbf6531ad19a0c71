import pytest

from odradek.core.features.groups.schema import ForeignKey, read_key
from odradek.core.features.groups.state_records import ROW_KINDS, RowKey, RowKind, row_key_bytes
from tests.support.ledgers import ledger_with, restated

KEY = RowKey("gä", 999, "m")


@pytest.fixture(autouse=True)
def kind(monkeypatch):
    monkeypatch.setitem(ROW_KINDS, KEY.kind, RowKind("test", True, ""))


def test_a_key_is_its_kind_and_two_strings_and_any_other_bytes_are_foreign():
    data = row_key_bytes(KEY)

    assert data == b"\x03\xe7\0\3g\xc3\xa4\0\1m"
    assert read_key(data) == KEY
    for wrong in (data + b"x", data.replace(b"\xa4", b"x"), *[data[:size] for size in range(2, len(data))]):
        assert read_key(wrong) == ForeignKey(wrong)


def test_a_row_is_restated_as_it_was_read_until_its_tombstone():
    ledger = ledger_with({})
    ledger.apply(row_key_bytes(KEY), b"newer")
    assert (restated(ledger), ledger.type_of(KEY.group)) == ([(row_key_bytes(KEY), b"newer")], "test")

    ledger.apply(row_key_bytes(KEY), None)

    assert (restated(ledger), ledger.room.used, ledger.knows(KEY.group)) == ([], 0, False)
