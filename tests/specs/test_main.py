"""The command: what it prints, and its exit codes."""

import itertools
from types import SimpleNamespace

import pytest

from odradek.specs.checker import bfs
from odradek.specs.checker.trace import header, line
from odradek.specs.main import main


def test_check_prints_the_counts(models, capsys):
    assert main(["check", str(models / "DieHard.tla")]) == 0
    assert "97 states generated, 16 distinct, depth 8; all states visited" in capsys.readouterr().out


def test_check_prints_a_counterexample_as_a_table_of_what_changed(models, tmp_path, capsys):
    config = tmp_path / "DieHard.cfg"
    config.write_text("INIT Init\nNEXT Next\nINVARIANT NotSolved")

    assert main(["check", str(models / "DieHard.tla"), "--config", str(config)]) == 1
    out = capsys.readouterr().out
    assert "NotSolved is violated in 7 states" in out
    assert "state 2: FillBig\n  * big   = 5\nstate 3: BigToSmall\n  * big   = 2\n  * small = 3\n" in out
    assert "in NotSolved, big # 4 is false\n    big = 4" in out


def test_a_violation_that_is_expected_is_a_success_and_its_absence_is_not(models, tmp_path, capsys):
    assert main(["check", str(models / "Missionaries.tla")]) == 0
    config = tmp_path / "x.cfg"
    config.write_text("\\* expect: NotSolved\nINIT Init\nNEXT Next")

    assert main(["check", str(models / "DieHard.tla"), "--config", str(config)]) == 1
    assert "NotSolved should have been violated, and was not" in capsys.readouterr().out


def test_another_violation_than_the_expected_one_is_a_failure(models, tmp_path, capsys):
    config = tmp_path / "x.cfg"
    config.write_text("\\* expect: Other\nINIT Init\nNEXT Next\nINVARIANT NotSolved")

    assert main(["check", str(models / "DieHard.tla"), "--config", str(config)]) == 1
    assert "another one was found" in capsys.readouterr().out


def test_check_prints_coverage(models, capsys):
    assert main(["check", str(models / "Peterson.tla"), "--coverage"]) == 0
    out = capsys.readouterr().out
    assert "Enter" in out
    assert "every action and disjunct was passed" in out


def test_check_names_what_was_never_passed(models, tmp_path, capsys):
    config = tmp_path / "x.cfg"
    config.write_text("INIT Init\nNEXT Abort\nCONSTANT Managers = {1}\nCHECK_DEADLOCK FALSE")
    assert main(["check", str(models / "TwoPhase.tla"), "--config", str(config), "--coverage"]) == 0
    assert "every action" in capsys.readouterr().out
    config.write_text("INIT Init\nNEXT Next\nCONSTANT Managers = {}\nCHECK_DEADLOCK FALSE")
    assert main(["check", str(models / "TwoPhase.tla"), "--config", str(config), "--coverage"]) == 0
    out = capsys.readouterr().out
    assert "never passed:" in out
    assert "the action Prepare" in out


def test_a_file_that_is_wrong_is_exit_code_two(models, tmp_path, capsys):
    bad = tmp_path / "Bad.tla"
    bad.write_text("---- MODULE Bad ----\nInit == (\n====\n")

    assert main(["check", str(bad)]) == 2
    assert main(["check", str(tmp_path / "Gone.tla")]) == 2
    assert "Bad.tla:2:" in capsys.readouterr().err


def test_mutate_names_the_guards_that_are_not_needed(models, capsys):
    assert main(["mutate", str(models / "Commit.tla")]) == 1
    out = capsys.readouterr().out
    assert "needed     Commit.tla:15 Decide: MayCommit  ->  Consistent in" in out
    assert "guards, " in out


def test_trace_says_what_is_wrong_with_the_seed(models, tmp_path, capsys):
    file = tmp_path / "t.ndjson"
    steps = [line(0, 1, [], {"big": 0, "small": 0}), line(1, 1, [("FillBig", ())], {"big": 5})]
    file.write_text("\n".join([header("DieHard", {}, 7, "abc"), *steps]))
    assert main(["trace", str(file), "--specs", str(models)]) == 0

    file.write_text("\n".join([header("DieHard", {}, 7, "abc"), *steps, line(2, 1, [("FillBig", ())], {"big": 4})]))
    assert main(["trace", str(file), "--specs", str(models)]) == 1
    out = capsys.readouterr().out
    assert "line 4 (step 2, node 1): FillBig is not allowed" in out
    assert "seed 7, revision abc" in out


def test_help_teaches(capsys):
    with pytest.raises(SystemExit) as stopped:
        main(["--help"])
    assert stopped.value.code == 0
    assert "exit codes" in capsys.readouterr().out


def test_a_search_with_a_time_limit_reports_how_far_it_came(models, monkeypatch, capsys):
    monkeypatch.setattr(bfs, "time", SimpleNamespace(monotonic=itertools.count().__next__))

    assert main(["check", str(models / "DieHard.tla"), "--seconds", "5"]) == 0
    out = capsys.readouterr().out
    assert "6 distinct, depth 3; not all states visited" in out
    assert "every behaviour of up to 2 steps was checked; 3 states are left to expand" in out
