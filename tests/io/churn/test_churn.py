"""A command or a page that covers all topics or groups goes on without one that vanishes. `table.py` has the rows.

Each row runs once undisturbed. Then it runs again for several of its requests that name the victim, with the change
just before that request. `test_evidence.py` has the twins, in which nothing may be left out.
"""

import re
from contextlib import ExitStack
from math import ceil

import pytest

from tests.io.churn.scene import Change, Scene
from tests.io.churn.table import ROWS, WITHOUT_ROW, Row
from tests.io.cli.test_timeout import WITH_TIMEOUT
from tests.io.round_trips import table as round_trips
from tests.support.tool_lab import ToolLab

RUNS_MAX = 5
"""The most disturbed runs of a row with one change. They are spread over its requests."""

SETTINGS = round_trips.SETTINGS | {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "2",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "2",
}


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with ExitStack() as stack, pytest.MonkeyPatch.context() as monkeypatch:
        yield Scene(ToolLab(monkeypatch, 2, settings=SETTINGS), tmp_path_factory.mktemp("churn"), stack)


@pytest.fixture
def run(scene):
    """`run(row, change, number)` returns the exit code, the output, and the requests that have named the victim."""

    def run_row(row: Row, change: Change, number: int) -> tuple[int, str, list[str]]:
        scene.reset()
        if row.prepare is not None:
            row.prepare(scene)
        with pytest.MonkeyPatch.context() as monkeypatch:
            requests = scene.interrupt(monkeypatch, change, number)
            code, output = scene.run(row.act) if isinstance(row.act, str) else row.act(scene)
        return code, output, requests

    return run_row


def reports(output: str, change: Change) -> bool:
    """Each command has its own sentence, with a few words between the name and what has happened."""
    name, _, fate = change.value.partition(" ")
    return re.search(f"{name}.{{1,20}}{fate}", output) is not None


@pytest.mark.parametrize(
    ("row", "change"),
    [pytest.param(row, change, id=f"{row.name}-{change.name}") for row in ROWS for change in row.changes],
)
def test_what_vanishes_is_left_out_and_reported(run, row, change):
    usual_code, usual_output, usual_requests = run(row, change, 0)
    assert usual_requests, usual_output
    assert "meanwhile" not in usual_output

    for number in range(1, len(usual_requests) + 1, ceil(len(usual_requests) / RUNS_MAX)):
        code, output, requests = run(row, change, number)
        if len(requests) < number:  # The retries of the undisturbed run were not repeated.
            break
        situation = f"before request {number} of {requests}: {output}"
        position = {len(requests): "last", 1: "first"}.get(number)
        may_be_silent = {"*", requests[number - 1], position} & set(row.unreported)

        assert code == usual_code, situation
        assert row.shows in output, situation
        assert not re.search("UNKNOWN_TOPIC|Error:", output), situation
        assert reports(output, change) or may_be_silent, situation


def test_every_command_shim_and_page_has_a_row_or_a_reason():
    """The table of round trips has a row for each of them, unless it names one item or lists no topics or groups."""

    def commands_of(rows):
        lines = [f"{row.covers or row.act.partition('?')[0]} " for row in rows]
        return {next((name for name in WITH_TIMEOUT if line.startswith(f"{name} ")), line.split()[0]) for line in lines}

    without_row = commands_of(round_trips.ROWS) - commands_of(ROWS)

    assert sorted(without_row) == sorted(name for names in WITHOUT_ROW.values() for name in names)
