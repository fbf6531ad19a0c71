"""`sim mutate`: changes made by machine, and what becomes of them."""

import importlib
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock, call

import attrs
import pytest

from odradek.sim.canaries.edits import source_of
from odradek.sim.canaries.mutants import mutants, statements
from odradek.sim.canaries.probes import probing
from odradek.sim.fleets.mutation import (
    FOUND,
    NO_CASE,
    SAME,
    UNREACHED,
    baselines_of,
    chosen,
    result_of,
    sampled,
    target_of,
    untried,
)
from odradek.sim.fleets.saved_results import SavedResults
from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform
from odradek.sim.world import Violation

SOURCE = '''
LIMIT = min(1, 2)

def f(a, out):
    """Ünchanged."""
    assert a < 9
    out.note("é", many=a > 1)
    if a <= 1 and out:
        out.send(
            max(a, 0))
'''
FLOOR = "odradek.core.log.partition.retention"


def test_conditions_comparisons_and_calls_change_but_not_assertions_and_notes():
    assert [(mutant.line, mutant.new) for mutant in mutants("m", SOURCE)] == [
        (8, "(a <= 1) or True"),
        (8, "a < 1"),
        (8, "(a <= 1 and out) and False"),
        (8, "(out) or True"),
        (9, "None"),
        (10, "min"),
    ]
    assert statements(SOURCE) == {6, 7, 8, 9}


@pytest.mark.parametrize("name", [FLOOR, "odradek.core.replica.follower"])
def test_every_mutant_is_a_module_with_the_same_lines(name):
    text = source_of(name)

    for mutant in mutants(name, text):
        assert compile(mutant.source(text), name, "exec")
        assert mutant.source(text).count("\n") == text.count("\n")


def test_probes_change_no_step_and_choose_the_runs_in_which_a_mutant_matters():
    plan = attrs.evolve(draw_plan("7", 4000, within=True), faults=(), tied=False)
    name = "odradek.core.base.timers"
    every = mutants(name, source_of(name))
    by_change = {(mutant.old, mutant.new): mutant for mutant in every}
    vital = by_change["heappush(heap, entry)", "None"]
    idle = by_change["len(heap) > 2 * len(live) + 64", "len(heap) >= 2 * len(live) + 64"]

    (run,) = baselines_of(plan, [name], every)

    assert run.outcome.digest == perform(plan).digest
    assert result_of(vital, chosen(vital, [run], 1))[0] == FOUND
    assert result_of(idle, chosen(idle, [run], 1)) == (SAME, "in seeds 7")
    assert chosen(vital, [run._replace(cases=run.cases - Counter({vital: run.cases[vital]}))], 1) == []
    assert untried(vital, {name: set()}) == NO_CASE
    assert untried(vital, {name: {vital.line}}) == UNREACHED


@pytest.fixture
def module(tmp_path, monkeypatch):
    (tmp_path / "probed_example.py").write_text(SOURCE + "\ndef spin():\n    while True:\n        pass\n", "utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("probed_example")
    del sys.modules["probed_example"]


def test_a_probe_counts_only_the_values_for_which_its_change_gives_another(module):
    text = source_of(module.__name__)
    every, out = mutants(module.__name__, text), Mock()

    with probing(module.__name__, text, every) as probe:
        for a in (0, 0, 1, 2, 3, 4, 5):
            module.f(a, out)

    assert [probe.cases[number] for number in range(len(every))] == [4, 1, 3, 0, 3, 3]
    assert probe.lines == {6: 7, 7: 7, 8: 7, 9: 3}
    assert out.send.call_args_list == [call(0), call(0), call(1)]


def test_a_loop_without_end_is_ended(module):
    with (
        pytest.raises(Violation, match="spin does not end"),
        probing(module.__name__, source_of(module.__name__), most=99),
    ):
        module.spin()


def test_a_small_place_has_as_many_of_the_sample_as_a_large_one():
    sample = sampled([target_of("replica"), target_of("log/partition/retention.py")], 10, "1")

    assert [mutant.module for mutant in sample].count(FLOOR) == 5
    assert len(sample) == 10


def test_the_report_has_a_row_for_each_place_and_the_lines_that_are_missed(capsys):
    words = ["--seeds", "7..7", "--safety-ms", "4000", "--workload", "none", "--sample", "1"]

    assert main(["mutate", "log/partition/retention.py", *words]) == 0

    told = capsys.readouterr().out
    assert told.splitlines()[-1].split()[:2] == ["log/partition/retention.py", "1"]
    assert f"random runs found {told.splitlines()[-1].split()[2]} of 1\nscripted tests were not tried\n" in told
    assert "\n  core/log/partition/retention.py: " in told


def test_a_folder_stands_for_its_modules_and_a_line_for_its_mutants():
    first = mutants(FLOOR, source_of(FLOOR))[0]

    assert FLOOR in target_of("core/log/").modules
    assert {mutant.line for mutant in target_of(f"log/partition/retention.py:{first.line}").mutants()} == {first.line}


@pytest.mark.parametrize("place", ["nowhere", "log/partition/retention.py:1", "log/partition/retention.py:x", "log:3"])
def test_a_place_without_mutants_is_refused(place):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main(["mutate", place, "--seeds", "1..1"])


def test_the_whole_core_is_a_place():
    assert {FLOOR, "odradek.core.node"} <= set(target_of("core/").modules)


def test_quick_probes_count_only_the_mutated_statement_and_still_end_a_loop(module):
    text = source_of(module.__name__)

    with probing(module.__name__, text, mutants(module.__name__, text)[-1:], most=99, lines=False) as probe:
        module.f(0, Mock())
        assert probe.lines == {9: 1}
        with pytest.raises(Violation, match="spin does not end"):
            module.spin()


def test_a_saved_result_is_computed_again_only_for_another_key_or_other_source(tmp_path, monkeypatch):
    compute = Mock(side_effect=range(9))

    def result(key, source):
        monkeypatch.setattr("odradek.sim.fleets.saved_results._source_digest", lambda: source)
        with ThreadPoolExecutor(1) as pool:
            return SavedResults(pool, tmp_path).submit(key, compute).result()

    assert [result("a", b"1"), result("a", b"1"), result("b", b"1"), result("a", b"2")] == [0, 0, 1, 2]


def test_a_call_that_raises_is_a_case_for_leaving_it_out(module):
    text = source_of(module.__name__)
    left_out = [mutant for mutant in mutants(module.__name__, text) if mutant.new == "None"]

    with probing(module.__name__, text, left_out) as probe, pytest.raises(ValueError, match="refused"):
        module.f(0, Mock(send=Mock(side_effect=ValueError("refused"))))

    assert probe.cases.total() == 1
