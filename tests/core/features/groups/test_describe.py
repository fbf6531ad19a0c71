from typing import Any

from odradek.core.coordinator.out import ShardOut
from odradek.core.wire.groups import ListGroupsRequest


def test_a_description_is_not_shown_before_it_is_committed(lab: Any) -> None:
    first = lab.joined().member_id
    lab.holding = True
    lab.sync(first, 1, {first: b"1"})
    out = ShardOut()
    lab.shard.describe("g", 5, "ticket", out)
    lab.shard.list_groups(ListGroupsRequest(), "other", out)
    assert [(act.ticket, act.after_commit) for act in out.actions] == [("ticket", True), ("other", True)]
