"""What can be checked of the other processor and of other systems on any machine. tests/long/arm64 has the rest."""

import ctypes
import re
import sys

import pytest

from odradek.sim.testing.running.search import Findings
from odradek.sim.testing.running.simulation import failure_report
from odradek.sim.testing.scenarios.kept import keep, kept_runs
from odradek.sim.testing.scenarios.runs import Run
from odradek.sim.testing.stores import installation
from odradek.sim.testing.traced import building, probe
from odradek.sim.testing.traced.processors import PROCESSORS, aarch64, processor
from tests.docs.markdown import ROOT


def code_of(word):
    return word.to_bytes(4, "little")


@pytest.mark.parametrize("machine", PROCESSORS)
def test_the_tracer_makes_only_system_calls_that_each_processor_has(machine):
    source = "".join(path.read_text("utf-8") for path in building.SOURCES.rglob("*.py"))
    made = set(re.findall(r'\.call\(\s*"(\w+)"', source))

    assert "ppoll" in made
    assert made <= set(PROCESSORS[machine].CALL_NAMES.values())


def test_reading_the_counter_into_the_zero_register_leaves_the_stack_pointer_alone():
    registers = (ctypes.c_int64 * aarch64.REGISTER_COUNT)()

    assert aarch64.emulate_cycle_counter(registers, code_of(0xD53BE043), lambda: 77)  # mrs x3, cntvct_el0
    assert aarch64.emulate_cycle_counter(registers, code_of(0xD53BE05F), lambda: 88)  # mrs xzr, cntvct_el0
    assert not aarch64.emulate_cycle_counter(registers, code_of(0xF9400020), lambda: 99)  # ldr x0, [x1]
    assert {index: value for index, value in enumerate(registers) if value} == {3: 77, aarch64.INSTRUCTION_POINTER: 8}


def test_of_the_atomic_instructions_only_exclusive_stores_fail_when_stepped():
    words = {"stxr": 0xC8007C41, "stlxrb": 0x0800FC41, "stxp": 0xC8200C41}
    words |= {"ldxr": 0xC85F7C41, "stlr": 0xC89FFC41, "cas": 0xC8A07C41, "casp": 0x48207C82}

    assert [name for name in words if aarch64.fails_when_stepped(code_of(words[name]))] == ["stxr", "stlxrb", "stxp"]


@pytest.mark.parametrize(("traced_on", "ending"), [("Arm64", " (traced on Arm64)"), ("", "")])
def test_a_report_names_the_processor_only_for_a_traced_run(traced_on, ending):
    report = failure_report(Findings([], Run(7, (), "it failed", traced_on=traced_on)), "")

    assert f"seed 7 failed, after 0 that passed{ending}" in report.splitlines()


def test_only_a_kept_run_that_was_traced_on_another_processor_causes_a_warning(tmp_path):
    other = next(module for module in PROCESSORS.values() if module is not processor)
    for seed, traced_on in enumerate(("", processor.NAME, other.NAME)):
        keep(tmp_path, "test", Run(seed, (), traced_on=traced_on))

    (warning,) = kept_runs(tmp_path, "test")[1]

    assert warning.startswith(f"test-2.json was kept with processor {other.NAME}")


def test_on_macos_the_refusals_point_to_the_container(monkeypatch):
    monkeypatch.setattr(probe, "IS_SUPPORTED", False)
    monkeypatch.setattr(sys, "platform", "darwin")

    assert "sim/Dockerfile, see docs/using/simulation.md#on-a-mac" in probe.why_impossible.__wrapped__()
    with pytest.raises(installation.ServerError, match="sim/Dockerfile"):
        installation.find_redis()
    assert "\n## On a Mac\n" in (ROOT / "docs/using/simulation.md").read_text("utf-8")


def test_a_root_that_cannot_give_files_away_is_advised_to_use_another_user(monkeypatch, tmp_path):
    def refuse(*arguments):
        raise PermissionError

    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("os.chown", refuse)

    with pytest.raises(installation.ServerError, match="run the test as another user"):
        installation.ServerDirectory(tmp_path / "server")
