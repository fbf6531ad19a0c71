"""What can be tested of liveness without TLC: the models reach their witnesses, and TLC's verdicts are read rightly."""

import pytest

from odradek.specs.checker import bfs, tlc
from odradek.specs.checker.config import Config, read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.main import main
from odradek.specs.tla.syntax import SpecError
from tests.specs.liveness import CONFIGS
from tests.specs.searches import HOME, module_of, short_searches

FAIR = [config for config in CONFIGS if read_config(HOME / f"{config}.cfg").expect is None]

DISTINCT_STATES = {
    "ElectionLiveness": 10_636,
    "ElectionLiveness/crashing_voter": 13_392,
    "ElectionLiveness/leader_cut_off": 952,
    "TransactionLiveness": 1660,
    "TransactionLiveness/version_1": 484,
}
"""The counts of TLC. If a change of a module alters one, run `python -m tests.specs.liveness` again."""


@pytest.mark.parametrize("name", short_searches(FAIR, DISTINCT_STATES))
def test_a_model_of_liveness_has_the_states_that_tlc_has_checked(name):
    spec = Spec.load(module_of(name), HOME / f"{name}.cfg")

    result = bfs.check(spec)

    assert (result.found, result.distinct) == (None, DISTINCT_STATES[name])
    assert result.unchecked == spec.config.properties
    assert not spec.config.constraints


@pytest.mark.parametrize(
    ("line", "violated"),
    [
        ("Model checking completed. No error has been found.", None),
        ("Error: Temporal properties were violated.", "Ends"),
        ("Error: Invariant Safe is violated.", "Safe"),
        ("Error: Deadlock reached.", "deadlock"),
    ],
)
def test_the_verdict_of_tlc_is_read(line, violated):
    assert tlc.violation_in([line], Config(properties=["Ends"])) == violated


@pytest.mark.parametrize("lines", [[], ["Error: Parsing or semantic analysis failed."]])
def test_a_run_of_tlc_without_a_verdict_is_an_error(lines):
    with pytest.raises(SpecError):
        tlc.violation_in(lines, Config())


def test_a_missing_jar_is_named(models, tmp_path, capsys):
    assert main(["tlc", str(models / "DieHard.tla"), "--jar", str(tmp_path / "absent.jar")]) == 2
    assert "absent.jar" in capsys.readouterr().err
