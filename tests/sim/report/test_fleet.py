"""The table of many seeds."""

import ast

import pytest

from odradek.sim.report import fleet as fleets
from odradek.sim.report.fleet import SeedResult, effective_faults, is_standard, missed_by, profile_rows, run_one, table
from odradek.sim.report.marks import marks, texts
from odradek.sim.run import OK, UNFINISHED, WRONG, Outcome


def one(seed: str = "1", code: int = OK, **tallies: int) -> SeedResult:
    named = {name.replace("_", " "): count for name, count in tallies.items()}
    outcome = Outcome(
        code=code,
        rule="",
        what="",
        digest="",
        steps=10,
        happenings=1,
        simulated_ms=100_000,
        tallies=named,
        notes={"ready": 1},
        history=[],
        where="",
        traceback_text="",
    )
    return SeedResult(seed, outcome, False, 2_000_000_000)


def test_the_figures_are_sums_over_processor_time():
    text = "\n".join(table([one(client_operations=1500, operations_acknowledged=900)] * 2, 2, 1, 5.0))

    assert "1,800   (aim: >= 1,000)" in text
    assert "50x simulated over CPU s, at 15.0 client operations per simulated s" in text
    assert "acked ops / CPU-hour   1,620,000" in text
    assert "1 broker" in text


def test_a_seed_that_failed_is_named():
    assert "1 failed 17" in "\n".join(table([one(), one("17", WRONG)], 1, 1, 1.0))


def test_the_standard_profile_wants_operations_faults_and_time():
    busy = {"client_operations": 1000, "fault took effect: kill": 20, "fault took effect: reset": 10}

    assert effective_faults(one(**busy)) == 30
    assert is_standard(one(**busy))
    assert not is_standard(one(**{**busy, "client_operations": 999}))
    assert not is_standard(one(**{**busy, "fault took effect: reset": 9}))


def test_a_fleet_says_why_seeds_are_not_of_the_standard_profile():
    busy = {"client_operations": 1000, "fault took effect: kill": 30}
    calm = one("8", **{**busy, "fault took effect: kill": 12})
    calmer = one("9", **{**busy, "fault took effect: kill": 7})

    assert missed_by([one(**busy), calm, calmer]) == ["2 had too few faults that took effect (seed 9: 7)"]
    assert missed_by([one(**busy)]) == []


def test_dense_seeds_are_counted_apart_from_the_standard_profile():
    standard = one(**{"client_operations": 1000, "fault took effect: kill": 30})

    rows = dict(profile_rows([standard, run_one("3", 4000, workloads=("dense",))]))

    assert rows.pop("dense plans").startswith("1 of 2 seeds")
    assert rows == dict(profile_rows([standard]))
    assert rows["standard profile"].startswith("1 of 1 seeds")


@pytest.mark.parametrize("unfinished", [one(code=WRONG), one(**{UNFINISHED: 1})])
def test_a_fleet_claims_that_all_seeds_healed_only_if_they_did(unfinished):
    assert "; all healed and were read to the end" in dict(profile_rows([one()]))["standard profile"]
    assert dict(profile_rows([one(), unfinished]))["standard profile"].endswith(
        "simulated s; 1 failed or had clients that did not finish"
    )


def test_marks_that_were_never_reached_are_listed_with_their_file():
    lines = table([one()], 1, 1, 1.0)

    assert any(line.endswith("torn tail dropped") and "log/scanner.py" in line for line in lines)
    assert not any(line.endswith(" ready") for line in lines)


def test_notes_are_found_in_every_way_they_are_written():
    source = 'out.note("one")\nNote("two", {})\nout.do(note("three" if x else "four"))\nnote(text)\n'

    assert texts(ast.parse(source)) == ["one", "two", "three", "four"]
    assert marks()["torn tail dropped"] == "log/scanner.py"


def test_one_seed_of_a_fleet_leaves_its_history_behind():
    ran = run_one("3", 4000)

    assert (ran.seed, ran.outcome.code, ran.outcome.history) == ("3", OK, [])
    assert ran.cpu_ns > 0


def test_the_exit_code_of_a_fleet_is_the_worst_of_its_seeds(monkeypatch, capsys):
    class Pool:
        def __init__(self, *_, **__) -> None: ...
        def __enter__(self):
            return self

        def __exit__(self, *_) -> None: ...
        def map(self, _, seeds, *__):
            return [one(seed, WRONG if seed == "2" else OK) for seed in seeds]

    monkeypatch.setattr(fleets, "ProcessPoolExecutor", Pool)

    assert fleets.fleet(1, 3, 1, 4000) == WRONG
    assert "sim run --seed 2 --safety-ms 4000" in capsys.readouterr().out
