from odradek.core.features.groups.classic.states import MAY_BECOME, REBALANCES, GroupState


def test_the_table_has_a_row_for_every_state() -> None:
    assert list(MAY_BECOME) == list(GroupState)


def test_every_living_state_can_be_reached_and_left() -> None:
    for state in GroupState:
        assert (MAY_BECOME[state] == ()) == (state is GroupState.DEAD)
        assert any(state in after for after in MAY_BECOME.values())


def test_a_rebalance_can_begin_exactly_where_the_table_says() -> None:
    assert tuple(state for state in GroupState if GroupState.PREPARING in MAY_BECOME[state]) == REBALANCES
