import pytest

from odradek.core.coordinator.out import ShardOut
from odradek.core.features.groups.context.kinds import GROUP_TYPES
from odradek.core.features.groups.shard.rules import rules_of
from odradek.core.features.groups.stored.state_records import RECORD_KINDS


@pytest.mark.parametrize("kind", GROUP_TYPES)
def test_the_rules_of_a_type_make_groups_of_that_type(make_lab, kind):
    lab = make_lab()

    assert rules_of(kind).new_group(lab.shard.context(lab.now, ShardOut()), "g").kind == kind


def test_every_kind_of_row_belongs_to_a_type():
    assert {kind.group_type for kind in RECORD_KINDS.values()} <= set(GROUP_TYPES)
