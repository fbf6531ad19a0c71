import pytest

from odradek.core.config.totals import NEARLY_FULL
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.errors import ErrorCode
from tests.support.exchanges import booted, commit, create, find, join_alone


def test_there_is_room_up_to_the_bound_and_again_when_bytes_are_given_back() -> None:
    budget = CoordinatorMemory(10)
    budget.charge(8)
    assert budget.has_space_for(2)
    assert not budget.has_space_for(3)
    budget.charge(-1)
    assert budget.has_space_for(3)


def test_a_group_that_needs_no_more_than_it_holds_is_never_refused() -> None:
    budget = CoordinatorMemory(10)
    budget.charge(20)  # a log brought them back under a smaller bound
    assert budget.has_space_for(0)
    assert budget.has_space_for(-1)
    assert not budget.has_space_for(1)


def test_nothing_is_given_back_that_was_not_taken() -> None:
    with pytest.raises(AssertionError):
        CoordinatorMemory(10).charge(-1)


def test_a_program_with_random_groups_fills_the_room_for_itself_only() -> None:
    lab, client = booted(config={"limits.groups.bytes": "400000", "offsets.topic.num.partitions": "1"})
    create(client, "t", 2)
    find(client, "billing")
    assert commit(client, "billing", "t", 5) == 0
    codes = [commit(client, f"console-consumer-{n}", "t", 5) for n in range(50)]
    assert (codes[:30], set(codes[40:])) == ([0] * 30, {ErrorCode.POLICY_VIOLATION})
    assert lab.noted(NEARLY_FULL)

    assert commit(client, "shipping", "t", 5) == 0
    assert [commit(client, "z" * n, "t", 5) for n in range(1, 15)][-1] == ErrorCode.POLICY_VIOLATION
    assert commit(client, "billing", "t", 5, 1) == 0
    assert join_alone(client, "billing")
