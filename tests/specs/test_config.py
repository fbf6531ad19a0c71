"""Configuration files, section by section."""

from pathlib import Path

from odradek import specs
from odradek.specs.checker.config import parse_config, read_config
from odradek.specs.tla.scope import Override
from odradek.specs.tla.values import FALSE, TRUE, ModelValue

FULL = r"""
\* expect: Safe
(* a comment
   of two lines *)
SPECIFICATION Spec
CONSTANTS
    N = 3   Low = -2
    Names = {"a", "b"}
    Nodes = {n1, n2}
    On = TRUE  Off = FALSE
    Nested = {{1}, {}}
    Pair = <<1, "x">>
    None = None
    Next <- SmallNext
INVARIANTS TypeOk Safe
INVARIANT More
PROPERTY Live
CONSTRAINTS Bounded
ACTION_CONSTRAINT Slow
SYMMETRY Alike
VIEW Seen
CHECK_DEADLOCK FALSE
"""


def test_every_section_is_read():
    config = parse_config(FULL)

    assert config.specification == "Spec"
    assert config.invariants == ["TypeOk", "Safe", "More"]
    assert config.properties == ["Live"]
    assert (config.constraints, config.action_constraints) == (["Bounded"], ["Slow"])
    assert (config.symmetry, config.view, config.deadlock) == ("Alike", "Seen", False)
    assert config.expect == "Safe"


def test_values_are_those_of_tla():
    constants = parse_config(FULL).constants

    assert (constants["N"], constants["Low"]) == (3, -2)
    assert (constants["On"], constants["Off"]) == (TRUE, FALSE)
    assert constants["Names"] == frozenset({"a", "b"})
    assert constants["Nodes"] == frozenset({ModelValue("n1"), ModelValue("n2")})
    assert constants["Nested"] == frozenset({frozenset({1}), frozenset()})
    assert constants["Pair"] == (1, "x")
    assert constants["None"] is ModelValue("None")


def test_an_arrow_names_the_definition_that_takes_the_place():
    assert parse_config(FULL).constants["Next"] == Override("SmallNext")


def test_deadlock_is_checked_unless_it_is_switched_off():
    assert parse_config("INIT Init").deadlock
    assert parse_config("CHECK_DEADLOCK TRUE").deadlock


def test_init_and_next_take_the_place_of_a_specification():
    config = parse_config("INIT I NEXT N")

    assert (config.init, config.next, config.specification) == ("I", "N", None)


def test_every_configuration_of_a_model_expects_a_violation_or_names_a_witness():
    paths = [path for path in Path(specs.__path__[0]).rglob("*.cfg") if not path.stem.endswith("Trace")]
    configs = {path: read_config(path) for path in paths}

    assert configs
    assert [name for name, config in configs.items() if config.expect is None and not config.witnesses] == []
