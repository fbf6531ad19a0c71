"""Shrinking reduces faults, time and records. A function stands for the scenario here."""

from odradek.sim.testing import Run
from odradek.sim.testing.running.shrinking import Shrinker
from odradek.sim.testing.scenarios.kept import keep, kept_runs
from odradek.sim.testing.services.faults import Fault

FAULTS = (Fault(3000, "kill", 0, 0, 1000), Fault(8000, "pause", 0, 0, 16_000), Fault(9000, "cut", 0, 0, 4000))


def shrink(expects_all_records):
    """The scenario has 1,000 records, and fails if it has 200 of them and a pause of at least three seconds."""

    def perform(runs):
        for run in runs:
            records = run.records_max or 1000
            has_bug = records >= 200 and any(fault.kind == "pause" and fault.ms >= 3000 for fault in run.faults)
            failure = "assertion" if has_bug or (expects_all_records and records < 1000) else ""
            yield run._replace(failure=failure, rule=failure, records_produced=records)

    progress = []
    (failing,) = perform([Run(7, FAULTS)])
    return Shrinker(failing, perform, progress.append).shrunk(), progress


def test_faults_time_and_records_are_reduced_with_progress():
    run, progress = shrink(expects_all_records=False)

    assert run.faults == (Fault(500, "pause", 0, 0, 4000),)
    assert run.records_max == 250
    assert progress[0].startswith("shrinking the faults of seed 7, try 1: ")
    assert progress[-1].endswith("1 faults within 4.5 s, 250 records")


def test_records_stay_if_the_scenario_would_fail_for_their_lack():
    run, _ = shrink(expects_all_records=True)

    assert (run.records_max, len(run.faults)) == (None, 1)


def test_a_kept_run_has_its_number_of_records(tmp_path):
    run, _ = shrink(expects_all_records=False)
    keep(tmp_path, "x", run, emulates_kafka=True)

    assert kept_runs(tmp_path, "x") == ([run.planned()._replace(emulates_kafka=True)], [])
