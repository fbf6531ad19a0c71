import pytest

from odradek.core.features.groups.kinds import RULES, GroupRules, rules_of
from odradek.core.features.groups.state_records import ROW_KINDS


@pytest.mark.parametrize("kind", RULES)
def test_every_type_of_group_has_all_rules(kind):
    assert [name for name in vars(GroupRules) if name[0] != "_" and not hasattr(rules_of(kind), name)] == []


def test_every_kind_of_row_belongs_to_a_type():
    assert {kind.group_type for kind in ROW_KINDS.values()} <= set(RULES)
