"""The table of many seeds."""

import ast

import pytest

from odradek.sim.broker_commands import plan_of
from odradek.sim.fleets import fleet as fleets
from odradek.sim.fleets.fleet import SeedResult, effective_faults, is_standard, missed_by, profile_rows, run_one, table
from odradek.sim.fleets.marks import marks, texts
from odradek.sim.main import main, parser
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, UNFINISHED, WRONG, Outcome
from odradek.sim.world.known_limits import KnownLimit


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

    assert any(line.endswith("torn tail dropped") and "log/recovery/scanner.py" in line for line in lines)
    assert not any(line.endswith(" ready") for line in lines)


def test_notes_are_found_in_every_way_they_are_written():
    source = 'out.note("one")\nNote("two", {})\nout.do(note("three" if x else "four"))\nnote(text)\n'

    assert texts(ast.parse(source)) == ["one", "two", "three", "four"]
    assert marks()["torn tail dropped"] == "log/recovery/scanner.py"


def test_one_seed_of_a_fleet_leaves_its_history_behind():
    ran = run_one("3", 4000)

    assert (ran.seed, ran.outcome.code, ran.outcome.history) == ("3", OK, [])
    assert ran.cpu_ns > 0


def fleet_with(results, monkeypatch, *options, length=("--safety-ms", "4000")):
    """Run `sim fleet` with a pool that returns these results, and return its exit code and each run's arguments."""
    runs = []

    class Pool:
        def __init__(self, *_, **__) -> None: ...
        def __enter__(self):
            return self

        def __exit__(self, *_) -> None: ...
        def map(self, _, *arguments):
            runs.extend(zip(*arguments, strict=False))
            return results

    monkeypatch.setattr(fleets, "ProcessPoolExecutor", Pool)
    return main(["fleet", "--seeds", f"1..{len(results)}", *length, *options]), runs


def at_a_limit(seed):
    result = one(seed, WRONG)
    result.outcome.known_limit = KnownLimit.ONLY_COPY_DOWN
    return result


def test_the_exit_code_of_a_fleet_is_the_worst_of_its_seeds(monkeypatch, capsys):
    code, runs = fleet_with([one("1"), one("2", WRONG), one("3")], monkeypatch, "--workload", "drawn")

    assert code == WRONG
    assert [names for *_, names in runs] == [("drawn",)] * 3
    assert "sim run --seed 2 --safety-ms 4000\n" in capsys.readouterr().out


def test_each_seed_of_a_fleet_is_repeated_by_its_printed_command(monkeypatch, capsys):
    _, runs = fleet_with([one(seed) for seed in "123"], monkeypatch, "--nodes", "3", length=())
    commands = [line.partition(" sim ")[2].split() for line in capsys.readouterr().out.splitlines()[-3:]]

    repeated = [plan_of(parser(command[0]).parse_args(command))[0] for command in commands]

    assert repeated == [draw_plan(seed, ms, nodes=nodes, workloads=names) for seed, ms, nodes, names in runs]


def test_a_fleet_varies_the_length_of_its_runs_unless_it_is_given_one(monkeypatch):
    def lengths(**options):
        _, runs = fleet_with([one(str(seed)) for seed in range(1, 31)], monkeypatch, "--workload", "none", **options)
        return {length_ms for _, length_ms, *_ in runs}

    varied = lengths(length=())

    assert lengths() == {4000}
    assert min(varied) < 15_000
    assert max(varied) > 60_000
    assert 60_000 in varied


def test_a_fleet_says_how_much_time_each_workload_had():
    lines = table([one()._replace(workloads=("dense", "tiering")), one()._replace(workloads=("dense",))], 1, 1, 1.0)

    assert {"2 4 100% dense", "1 2 50% tiering"} <= {" ".join(line.split()) for line in lines}
    assert any(line.startswith("workloads without a seed: access, acls") for line in lines)


def test_a_fleet_tells_known_limits_from_new_failures():
    lines = {" ".join(line.split()) for line in table([at_a_limit("5"), one("6", WRONG)], 1, 1, 1.0)}

    assert {"known limit only-copy-down-at-the-election: 5", "new failures 6"} <= lines


@pytest.mark.parametrize(
    ("other", "options", "code"),
    [(OK, (), WRONG), (OK, ("--accept-known-limits",), OK), (WRONG, ("--accept-known-limits",), WRONG)],
)
def test_a_known_limit_fails_a_fleet_unless_it_is_accepted(other, options, code, monkeypatch):
    assert fleet_with([at_a_limit("1"), one("2", other)], monkeypatch, *options)[0] == code
