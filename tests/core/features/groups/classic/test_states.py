from odradek.core.features.groups.classic.states import CAN_BEGIN_REBALANCE, NEXT_STATES, GroupState


def test_the_table_has_a_row_for_every_state() -> None:
    assert list(NEXT_STATES) == list(GroupState)


def test_every_living_state_can_be_reached_and_left() -> None:
    for state in GroupState:
        assert (NEXT_STATES[state] == ()) == (state is GroupState.DEAD)
        assert any(state in after for after in NEXT_STATES.values())


def test_a_rebalance_can_begin_exactly_where_the_table_says() -> None:
    assert tuple(state for state in GroupState if GroupState.PREPARING in NEXT_STATES[state]) == CAN_BEGIN_REBALANCE
