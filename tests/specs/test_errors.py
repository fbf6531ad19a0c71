"""What is not understood is refused, with line and column."""

import pytest

from odradek.specs.checker.config import parse_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse
from odradek.specs.tla.syntax import SpecError

REFUSED = {
    "A == (1 + ": "4:",
    "A == {x \\in }": "4:",
    "A == \\E x : x = 1": "4:6: unbounded quantification is not supported",
    "A == CHOOSE x : x = 1": "4:6: CHOOSE without a set is not supported",
    "A == 1.5": "4:6: real number is not supported",
    "A == ENABLED B": "4:6: a temporal formula has no value on one step",
    "A == 1\nA == 2": "5:1: A is defined twice",
    "A == nowhere + 1": "4:6: unknown: nowhere",
    "A == nowhere!B": "4:6: nowhere! is not an instance",
    "A == TRUE /\\ FALSE \\/ TRUE": "4:6: lor and land without parentheses",
    "A == (1 = 1) => TRUE => FALSE": "4:6: implies and implies without parentheses",
    "A == @ + 1": "4:6: @ outside",
    "F(a) == a\nA == F(1, 2)": "5:6: F takes 1 arguments, not 2",
    "F(a(_)) == a(1)\nA == F(1)": "5:8: an operator with 1 arguments is needed here",
    "M(t) == INSTANCE Other": "4:1: an instance with parameters is not supported",
    "M == INSTANCE Nowhere\nA == M!x": "4:6: there is no module Nowhere",
    "x == 1": "4:1: x is already declared",
    "A == Len(1, 2)": "4:6: Len takes 1 arguments, not 2",
    "---- MODULE Inner ----\n====": "4:1: a module inside a module is not supported",
}


@pytest.mark.parametrize(("body", "error_text"), REFUSED.items(), ids=list(REFUSED))
def test_a_mistake_is_refused_where_it_stands(spec_of, body, error_text):
    with pytest.raises(SpecError) as error:
        spec_of(body, ["x"]).evaluate("A", (0,))
    assert str(error.value).removeprefix("Test.tla:").startswith(error_text)


def test_a_standard_operator_needs_its_module(spec_of):
    with pytest.raises(SpecError, match="extend that module"):
        spec_of("A == 1 + 1", extends="Sequences").evaluate("A")
    with pytest.raises(SpecError, match="the module Sequences defines it: extend that"):
        spec_of("A == Len(<<>>)", extends="Integers").evaluate("A")


def test_a_constant_without_a_value_is_refused(spec_of):
    with pytest.raises(SpecError, match="the constant N has no value"):
        spec_of("A == N", constants=["N"])


def test_text_without_a_module_is_refused():
    with pytest.raises(SpecError, match=r"no module|cannot be parsed"):
        parse("A == 1")


def test_a_primed_variable_that_is_read_too_early_is_refused_where_it_stands(spec_of):
    spec = spec_of("A == x' = y' /\\ y' = 1", ["x", "y"])
    with pytest.raises(SpecError, match=r"Test.tla:4:11: the next value of y is read before it is given"):
        spec.successors((0, 0), "A")


def test_a_prime_inside_a_prime_is_refused(spec_of):
    with pytest.raises(SpecError, match="no next state here"):
        spec_of("A == (x')' = 1", ["x"]).check("A")


def test_an_action_is_no_invariant(spec_of):
    spec = spec_of("Act == x' = 1\nInv == Act \\/ x = 0", ["x"])
    assert spec.holds("Inv", (1,)) is not None


CONFIGS = {
    "NONSENSE x": "1: unknown section NONSENSE",
    "CONSTANT N 3": "1: expected =, found 3",
    "CONSTANTS\n N = {1, 2": "2: expected ,, found the end",
    "INIT": "1: expected more, found the end",
    "INIT ?": "1: cannot be read",
}


@pytest.mark.parametrize(("text", "error_text"), CONFIGS.items(), ids=list(CONFIGS))
def test_a_mistake_in_a_configuration_is_refused_with_its_line(text, error_text):
    with pytest.raises(SpecError) as error:
        parse_config(text, "X.cfg")
    assert str(error.value).startswith(f"X.cfg:{error_text}")


def test_a_configuration_that_names_what_the_module_lacks_is_refused(spec_of):
    with pytest.raises(SpecError, match="names Nope, which the module does not have"):
        spec_of("A == 1", config="CONSTANT Nope = 1")
    with pytest.raises(SpecError, match="Nope"):
        spec_of("A == 1", config="SPECIFICATION Nope")


def test_a_file_that_is_not_there_is_an_os_error(tmp_path):
    with pytest.raises(OSError, match="Gone"):
        Spec.load(tmp_path / "Gone.tla")
