"""A run may lower the slots and slices of the background work."""

import inspect
import re

import pytest

from odradek.sim.world.slices import PRODUCTION, SLICES, lowered

NAME = "large read-backs"


def value():
    return getattr(SLICES[NAME].module, SLICES[NAME].constant)


@pytest.mark.parametrize("name", SLICES)
def test_each_constant_is_read_by_a_function_of_its_module_and_is_larger_than_what_seeds_draw(name):
    module, constant, smallest = SLICES[name]

    assert re.search(rf"\n +[^`\n]*\b{constant}\b", inspect.getsource(module))
    assert PRODUCTION[name] > 2 * smallest


def test_an_inner_block_has_its_own_values_and_an_error_restores_the_outer_ones():
    with lowered({NAME: 1}):
        with pytest.raises(ZeroDivisionError), lowered({}):
            raise ZeroDivisionError if value() == PRODUCTION[NAME] else AssertionError
        assert value() == 1
    assert value() == PRODUCTION[NAME]


@pytest.mark.parametrize(("slices", "why"), [({"other": 1}, "no slice is called 'other'"), ({NAME: 0}, "1 at least")])
def test_a_wrong_entry_is_refused(slices, why):
    with pytest.raises(ValueError, match=why), lowered(slices):
        pass
