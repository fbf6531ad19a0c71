"""The fixture and its options, kept runs, and arguments that cannot work."""

import json
import subprocess
import sys

import pytest

from odradek.sim.testing import simulate
from odradek.sim.testing.scenarios.kept import kept_runs

TEST = """
import asyncio
from odradek.sim.testing import simulate

async def service():
    await asyncio.sleep(1000)

async def scenario(world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)
    one = world.spawn(service)
    await asyncio.sleep(30)
    assert one.lives == 1

def test_it(kafka_seeds):
    simulate(scenario, kafka_seeds, nodes=1)
"""


def test_a_failure_names_its_command_is_shrunk_and_kept(tmp_path):
    def run(*options):
        command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *options]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=300).stdout

    (tmp_path / "test_mine.py").write_text(TEST)

    first = run("--kafka-shrink", "--kafka-keep")
    (kept,) = (tmp_path / "kafka-runs").iterdir()
    content = json.loads(kept.read_text())
    again = run("--kafka-seeds", "0")

    assert f"ODRADEK_EMULATE_KAFKA=false pytest test_mine.py::test_it --kafka-seed {content['seed']}" in first
    assert "It needs 1 of its " in first
    assert "assert 2 == 1" in first
    assert [fault["kind"] for fault in content["faults"]] in (["kill"], ["stop"])
    assert content["versions"]["python"].startswith("3.")
    assert f"seed {content['seed']} failed, after 0 that passed" in again


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_kept_run_is_read_in_any_encoding_and_warns_of_other_versions(encoding, tmp_path):
    (tmp_path / "x-7.json").write_text('{"seed": 7,\r\n"faults": [], "versions": {"aiokafka": "0.1"}}', encoding)

    (run,), (warning,) = kept_runs(tmp_path, "x")

    assert run.seed == 7
    assert "x-7.json was kept with aiokafka 0.1" in warning


@pytest.mark.parametrize("text", ["", "[]", '{"seed": 7, "faults": [{"kind": "kill"}], "versions": {}}'])
def test_a_damaged_kept_run_is_named(text, tmp_path):
    (tmp_path / "x-7.json").write_text(text)

    with pytest.raises(ValueError, match=r"x-7\.json is not a kept run"):
        kept_runs(tmp_path, "x")


async def nothing(world):
    pass


@pytest.mark.parametrize(
    ("scenario", "options", "text"),
    [
        (lambda world: None, {}, "must be a function at the top level"),
        (nothing, {"faults": "kil"}, "no fault is called 'kil'"),
        (nothing, {"nodes": 0}, "use 1 to 9 nodes"),
        (nothing, {"seeds": 3}, r"give the seeds as range\(3\)"),
        (nothing, {"seeds": []}, "there is no seed"),
        (nothing, {"config": {"num.partitions": "x"}}, "config: num.partitions: Invalid value x"),
        (nothing, {"config": {"num.partitions": 3}}, "config: names and values are strings, not 'num.partitions': 3"),
        (nothing, {"config": {"node.id": "7"}}, r"config: .* \(7\) is a controller, but not among the voters"),
    ],
)
def test_arguments_that_cannot_work_are_refused_at_once(scenario, options, text):
    with pytest.raises((TypeError, ValueError), match=text):
        simulate(scenario, **options)


async def one_record(world):
    await world.create_topic("t")
    await world.produce("t", ["x"], seconds=0)


def test_a_mistyped_setting_is_a_warning_as_on_a_real_node():
    with pytest.warns(UserWarning, match="config: num.partitons: .*did you mean num.partitions"):
        simulate(one_record, [1], faults="none", nodes=1, config={"num.partitons": "3"})
