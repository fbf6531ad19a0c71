"""The round trips of a command or a page do not grow with the number of topics and groups. `table.py` has the rows."""

import pytest

from odradek.io.client.tasks import together
from odradek.io.shims.tools import TOOLS
from odradek.io.web.console.app import PAGES, STATIC
from tests.io.cli.test_timeout import WITH_TIMEOUT
from tests.io.round_trips.counting import RoundTrips
from tests.io.round_trips.table import FEW, MANY, NOT_COUNTED, ROWS, measure_odradek, problem_of
from tests.support.tool_lab import ToolLab


@pytest.fixture(scope="module")
def outcomes(tmp_path_factory):
    return [measure_odradek(size, tmp_path_factory.mktemp("round-trips")) for size in (FEW, MANY)]


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_round_trips_do_not_grow_with_the_items(outcomes, row):
    few, many = (of_size[row.name] for of_size in outcomes)

    assert problem_of(row, few, many) == ""


def test_every_command_shim_and_page_has_a_row_or_a_reason():
    pages = [f"/{path}" for path in PAGES if path not in STATIC and "{" not in path]
    lines = [f"{row.covers or row.act.partition('?')[0]} " for row in ROWS]

    missing = [
        name for name in (*WITH_TIMEOUT, *TOOLS, *pages) if not any(line.startswith(f"{name} ") for line in lines)
    ]

    assert sorted(missing) == sorted(name for names in NOT_COUNTED.values() for name in names)


def test_the_count_sees_a_round_trip_for_each_item_unless_they_are_shared(monkeypatch):
    lab = ToolLab(monkeypatch, 1)
    counter, names = RoundTrips(monkeypatch), [f"absent-{number}" for number in range(40)]
    with lab.client() as client:
        assert counter.of(lambda: [client.cluster([name]) for name in names]) == 40
        assert counter.of(lambda: together(names, lambda name: [client.cluster([name]) for _ in range(3)])) == 3
