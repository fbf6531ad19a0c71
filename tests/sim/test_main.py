"""The command line."""

import json
import re
import subprocess
import sys

import pytest

from odradek.sim import main as command
from odradek.sim.history.judge import judge
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import configured, to_json
from odradek.sim.report import progress
from odradek.sim.report.overview import overview
from odradek.sim.run import CRASH, OK, STUCK, WRONG
from odradek.sim.terminal import INTERRUPTED, PIPE_CLOSED
from odradek.sim.world import Violation
from odradek.specs import main as specs

FEW = ["--safety-ms", "5000", "--workload", "none"]


def test_the_exit_codes_are_what_is_promised():
    assert (OK, CRASH, WRONG, STUCK) == (0, 1, 2, 3)


def test_a_good_run_says_in_three_lines_what_it_has_drawn_and_then_its_verdict(capsys):
    assert command.main(["run", "--seed", "ab12", *FEW]) == OK

    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines[:5]] == ["seed", "nodes", "workloads", "faults", "ok"]
    assert lines[0].startswith("seed ab12")
    assert "--nodes 3 also tests replication" in lines[1]
    assert "hash" in lines[4]


def test_the_plan_and_the_names_of_unused_checks_come_on_request(capsys):
    command.main(["run", "--details", "--seed", "3", *FEW])

    plan, _, verdict = capsys.readouterr().out.partition("\nok  ")
    assert "\nclient " in plan
    assert "PartitionReplication" in verdict.partition("not checked")[2]


def test_the_overview_counts_the_faults_of_a_bad_machine():
    plan = draw_plan("7", nodes=3, workloads=("bad-machine",))

    assert not plan.faults
    assert "=1" in overview(plan)[-1]


def test_a_terminal_sees_the_progress_which_is_erased_at_the_end(capsys, monkeypatch):
    monkeypatch.setattr(progress, "INTERVAL_S", 0.001)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    command.main(["run", "--quiet", "--seed", "3", *FEW])
    on_terminal = capsys.readouterr()
    monkeypatch.undo()
    command.main(["run", "--quiet", "--seed", "3", *FEW])
    in_file = capsys.readouterr()

    assert re.search(r"\rstep \d+ at simulated [\d.]+ s, \w+ing", on_terminal.err)
    assert on_terminal.err.split("\r")[-2].isspace()
    assert in_file.err == ""
    assert re.findall(r"hash \w+", on_terminal.out) == re.findall(r"hash \w+", in_file.out)


def test_an_interrupted_run_names_its_step_and_gives_no_verdict(capsys, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr("odradek.sim.checkers.model.Model.ack", interrupt)

    assert command.main(["run", "--quiet", "--seed", "3", *FEW]) == INTERRUPTED
    printed = capsys.readouterr()
    assert printed.out == ""
    assert re.fullmatch(r"sim: interrupted in seed 3, without a verdict: step [1-9]\d* at .*faults\n", printed.err)


def test_a_good_run_ends_with_what_it_has_not_checked_and_prints_its_counts_on_request(capsys):
    command.main(["run", "--quiet", "--seed", "3", *FEW])
    short = capsys.readouterr().out
    command.main(["run", "--quiet", "--counts", "--seed", "3", *FEW])

    assert re.search(r"specifications that never applied: \d+", short.partition("not checked")[2])
    assert "client operations" not in short
    assert "client operations" in " ".join(capsys.readouterr().out.split())


def test_a_bad_run_ends_with_its_box_and_its_code(capsys, monkeypatch):
    def broken(*_, **__):
        raise Violation("HwMonotone", "it went back")

    monkeypatch.setattr("odradek.sim.checkers.model.Model.ack", broken)

    assert command.main(["run", "--quiet", "--seed", "ab12", *FEW]) == WRONG
    assert "sim run --seed ab12 --safety-ms 5000" in capsys.readouterr().out


def test_a_trace_has_a_line_of_json_for_each_step(tmp_path, capsys):
    file = tmp_path / "trace"

    command.main(["run", "--quiet", "--seed", "3", *FEW, "--trace", str(file)])

    rows = [json.loads(line) for line in file.read_text().splitlines()]
    assert [row["step"] for row in rows] == list(range(1, len(rows) + 1))
    assert f"{len(rows)} steps" in capsys.readouterr().out
    assert {"who", "t_ms"} <= rows[0].keys()
    assert any("frame" in row for row in rows)


def test_a_trace_of_a_module_is_one_that_the_specification_accepts(tmp_path, capsys):
    file = tmp_path / "trace"

    command.main(["run", "--quiet", "--seed", "1", *FEW, "--trace", str(file), "--module", "IdempotentProducer"])

    assert " IdempotentProducer" in capsys.readouterr().out
    assert specs.main(["trace", str(file)]) == 0
    assert "all allowed by IdempotentProducer" in capsys.readouterr().out


def test_the_history_is_one_that_the_checker_reads(tmp_path):
    file = tmp_path / "history"
    command.main(["run", "--quiet", "--seed", "3", *FEW, "--history", str(file)])

    assert judge(map(json.loads, file.read_text().splitlines())).valid


def test_explain_has_a_line_for_each_step_in_fixed_columns(tmp_path, capsys):
    file = tmp_path / "plan.json"  # With a tiny budget of work, a batch would be appended in a later step.
    file.write_text(to_json(configured(draw_plan("3", 5000), {}, {"work_per_turn": 10_000})))

    assert command.main(["explain", "--plan", str(file)]) == OK

    head, *lines = capsys.readouterr().out.splitlines()
    assert [int(line[:7]) for line in lines] == list(range(1, len(lines) + 1))
    assert head.index("event") == lines[1].index("started")
    assert any("Produce v12" in line and "append" in line for line in lines)


def test_explain_shows_a_response_whose_field_records_is_a_count(capsys):
    assert command.main(["explain", "--seed", "1", "--walkthrough", "RecordsWaitAsConfigured"]) == OK
    assert "send #1 DescribeShareWaits" in capsys.readouterr().out


def test_explain_shows_only_lines_that_hold_a_text(capsys):
    command.main(["explain", "--seed", "3", *FEW, "--grep", "Produce v12"])

    lines = capsys.readouterr().out.splitlines()[1:]
    assert lines
    assert all("Produce v12" in line for line in lines)


def test_explain_shows_the_last_lines_of_a_plan_in_a_file(tmp_path, capsys):
    file = tmp_path / "plan.json"
    file.write_text(to_json(draw_plan("3", 5000)))
    command.main(["explain", "--plan", str(file)])
    all_of_it = capsys.readouterr().out.splitlines()

    command.main(["explain", "--plan", str(file), "--last", "5"])

    assert capsys.readouterr().out.splitlines() == [all_of_it[0], *all_of_it[-5:]]


def test_a_plan_in_a_file_is_replayed(tmp_path, capsys):
    file = tmp_path / "plan.json"
    file.write_text(to_json(draw_plan("3", 5000)))

    assert command.main(["replay", str(file)]) == OK
    replayed = capsys.readouterr().out
    command.main(["run", "--quiet", "--seed", "3", *FEW])
    assert replayed.split("hash ")[1].split()[0] == capsys.readouterr().out.split("hash ")[1].split()[0]


def test_a_file_that_is_no_plan_is_refused(tmp_path, capsys):
    file = tmp_path / "plan.json"
    file.write_text("{}")

    with pytest.raises(SystemExit) as ended:
        command.main(["replay", str(file)])

    assert ended.value.code == command.BAD_COMMAND
    assert "is no plan" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["fleet", "--seeds", "7"], "1..100"),
        (["fleet", "--seeds", "9..7"], "1..100"),
        (["run", "--seed", "1", "--safety-ms", "10"], "4000 at least"),
        (["run", "--seed", "1", "--module", "LogStorage"], "--trace"),
        (["explain"], "--seed --plan"),
        (["shrink", "--plan", "no-such-file", "-o", "x"], "No such file"),
        (["sail"], "invalid choice"),
    ],
)
def test_a_wrong_command_line_says_what_is_wrong_with_an_exit_code_of_its_own(words, told, capsys):
    with pytest.raises(SystemExit) as ended:
        command.main(words)

    assert ended.value.code == command.BAD_COMMAND
    assert told in capsys.readouterr().err


def test_without_a_command_the_help_teaches(capsys):
    assert command.main([]) == command.BAD_COMMAND

    assert "sim run --seed 7" in capsys.readouterr().out


def test_a_run_without_a_seed_draws_one_and_names_it(capsys):
    assert command.main(["run", *FEW]) == OK

    told = capsys.readouterr().out.splitlines()[0]
    assert told.startswith("seed ")
    assert told.split()[1].isdigit()


def test_a_reader_who_has_seen_enough_is_no_error():
    explain = [sys.executable, "-m", "odradek.sim.main", "explain", "--seed", "3", *FEW]
    with subprocess.Popen(explain, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.readline()
        process.stdout.close()
        assert process.stderr.read() == ""

    assert process.returncode == PIPE_CLOSED


@pytest.mark.parametrize(
    "name", ["run", "explain", "shrink", "replay", "twice", "canaries", "traces", "mutate", "fleet"]
)
def test_every_command_explains_itself(name, capsys):
    with pytest.raises(SystemExit) as ended:
        command.main([name, "--help"])

    assert ended.value.code == 0
    assert name in capsys.readouterr().out


def test_the_help_begins_with_the_command_for_a_users_service():
    for_users, _, for_maintainers = command.parser().format_help().partition("for the maintainers")

    assert re.findall(r"(?m)^  ([a-z]+)  ", for_users) == ["service", "run", "explain", "shrink", "replay"]
    assert "canaries" in for_maintainers


@pytest.mark.parametrize(
    ("words", "unused"),
    [
        ("--help", "core.node sim.broker_commands sim.testing"),
        ("service --help", "core.node sim.broker_commands sim.testing"),
        ("service absent.py", "sim.broker_commands sim.canaries sim.fleets sim.workloads.table specs"),
    ],
)
def test_a_command_imports_only_what_it_runs(words, unused):
    program = "import atexit, sys; atexit.register(lambda: print(*sys.modules)); import odradek.sim.main as m; m.main()"

    done = subprocess.run(
        [sys.executable, "-P", "-c", program, *words.split()], capture_output=True, text=True, check=False
    )

    imported = done.stdout.split()
    assert "odradek.sim.main" in imported
    assert [name for name in unused.split() if f"odradek.{name}" in imported] == []
