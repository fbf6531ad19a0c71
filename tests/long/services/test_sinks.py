"""These are the verdicts on sinks that write batches or files, or that fail only if two faults meet."""

import pytest

from tests.sim.testing.verdict.test_sinks import SINKS, check_file, check_sink

pytestmark = [pytest.mark.timeout(600), pytest.mark.usefixtures("one_core")]


@pytest.mark.parametrize("has_bug", [True, False], ids=["bug", "correct"])
@pytest.mark.parametrize("sink", SINKS)
def test_the_verdict_is_right(sink, has_bug, capsys):
    check_sink(sink, has_bug, capsys)


@pytest.mark.parametrize(
    ("name", "options", "code", "line"),
    [
        ("metrics.out", "", 3, "the test cannot read it"),
        ("output-of-health-checks", "--untraced", 3, "the test cannot read it"),
        (".orders", "--untraced", 3, "the test cannot read it"),
        ("orders.log", "--untraced --ignore orders.log", 0, "it is ignored"),
        ("orders.log", "--untraced --env ALSO_SENDS=1", 0, "the test cannot read it"),
        ("work.log", "--untraced --env ONLY_IDS=1", 0, "it holds the ids of inputs"),
    ],
)
def test_a_file_with_ids_is_named_and_prevents_a_verdict_only_if_it_may_be_the_output(
    name, options, code, line, capsys
):
    check_file(name, options, code, line, capsys)
