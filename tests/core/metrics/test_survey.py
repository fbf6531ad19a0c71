"""Reading figures a few items at a time."""

from typing import Any

from odradek.core.metrics.metric import Metric, Table
from odradek.core.metrics.survey import GROUPS_MAX, ITEMS_AT_ONCE, survey


def surveyed(source: Any, *tables: Table) -> tuple[dict[str, dict[str, Any]], int]:
    """The readings by label values, and how often others had their turn."""
    walk, turns = survey(source, tables, lambda names: lambda keys: list(map("/".join, keys))), 0
    while True:
        try:
            next(walk)
            turns += 1
        except StopIteration as stop:
            found = {name: dict(zip(family.labels, family.values, strict=True)) for name, family in stop.value.items()}
            return found, turns


def test_a_table_has_readings_for_each_item_and_for_all() -> None:
    double = Metric("double", "", lambda number: 2 * number)
    table = Table(
        range,
        ("n",),
        lambda number: (str(number),),
        each=(double, Metric("odd", "", lambda number: number if number % 2 else None)),
        sums=(double,),
        peaks=(Metric("most", "", lambda number: number, aggregate_labels=(("of", "all"),)),),
        groups=(Metric("parity", "", lambda number: (("is", "odd" if number % 2 else "even"),)),),
    )
    assert surveyed(4, table)[0] == {
        "double": {"0": 0, "1": 2, "2": 4, "3": 6, "": 12},
        "odd": {"1": 1, "3": 3},
        "most": {"all": 3},
        "parity": {"even": 2, "odd": 2},
    }


def test_a_table_without_items_has_sums_all_the_same() -> None:
    one = Metric("one", "", lambda number: 1)
    assert surveyed(0, Table(range, each=(one,), sums=(one,)))[0] == {"one": {"": 0}}


def test_others_have_their_turn_after_a_few_items() -> None:
    table = Table(range, sums=(Metric("n", "", lambda number: number),))
    assert surveyed(10 * ITEMS_AT_ONCE, table)[1] == 10


def test_there_is_a_bound_on_the_groups_that_clients_can_make() -> None:
    table = Table(range, groups=(Metric("software", "", lambda number: (("n", str(number)),)),))
    found = surveyed(GROUPS_MAX + 11, table)[0]["software"]
    assert len(found) == GROUPS_MAX + 1
    assert found["others"] == 11


def test_a_search_through_skipped_items_is_interrupted_too() -> None:
    table = Table(lambda count: [None] * count + [7], peaks=(Metric("n", "", lambda number: number),))
    assert surveyed(10 * ITEMS_AT_ONCE, table) == ({"n": {"": 7}}, 11)
