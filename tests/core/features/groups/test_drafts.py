import pytest

from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import Refused
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.stored.schema import GroupMetadataValue
from odradek.core.features.groups.stored.state_records import RECORD_KINDS, GroupRecordKind


class Names:
    id, kind = "g", "consumer"

    def __init__(self):
        self.history = GroupHistory(1)
        self.values = {}

    def apply(self, key, value):
        self.values[key.name] = value and value.protocol_type


@pytest.fixture
def draft(make_lab, monkeypatch):
    monkeypatch.setitem(RECORD_KINDS, 999, GroupRecordKind("test", True, "schema.GroupMetadataValue"))
    lab = make_lab(batch_bytes_max=300)
    return Draft(lab.shard.context(lab.now, ShardOut()), Names())


def put(draft, name, text):
    draft.put(999, name, text and GroupMetadataValue(protocol_type=text))


def test_only_the_last_value_of_a_row_is_written_and_only_if_it_differs(draft):
    for name, text in [("a", "1"), ("b", "1"), ("a", "2"), ("b", None)]:
        put(draft, name, text)
    draft.write()
    put(draft, "a", "2")
    draft.write()

    assert [len(act.records) for act in draft.ctx.out.actions] == [1]


def test_a_row_that_no_batch_can_hold_is_refused_and_the_draft_can_be_taken_back(draft):
    put(draft, "a", "1")
    draft.write()
    put(draft, "a", "x" * 300)
    put(draft, "b", "1")

    with pytest.raises(Refused):
        draft.write()
    draft.discard()

    assert draft.group.values == {"a": "1", "b": None}
