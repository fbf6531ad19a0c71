"""A module runs changed source for a while."""

import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.plans.draw import command_options, draw_plan


def test_a_function_that_was_imported_by_name_changes_and_changes_back():
    edit = Edit("odradek.sim.plans.draw", " --nodes {nodes}", " --brokers {nodes}")

    with edited(edit.module, edit.source()):
        assert "--brokers 3" in command_options(5000, 3)

    assert "--nodes 3" in command_options(5000, 3)


def test_a_property_changes():
    edit = Edit("odradek.sim.plans.plan", '!= "controller"', '== "controller"')

    with edited(edit.module, edit.source()):
        assert not draw_plan("1").nodes[0].is_broker


def test_a_text_that_the_module_does_not_have_is_an_error():
    with pytest.raises(ValueError, match="0 times, not once"):
        Edit("odradek.sim.plans.plan", "no such text", "").source()
