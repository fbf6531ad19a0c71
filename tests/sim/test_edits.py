"""A module runs changed source for a while."""

import importlib
import sys

import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.plans.draw import command_options, draw_plan

EVERY_KIND_OF_FUNCTION = """
def plain(): return "old"
def generic[T](): return "old"
class Plain:
    def method(self): return "old"
    def generic[T](self): return "old"
class Generic[T]:
    def method(self): return "old"
def results(): return {plain(), generic(), Plain().method(), Plain().generic(), Generic().method()}
"""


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


def test_an_edit_reaches_generic_functions_and_classes_and_is_undone(tmp_path, monkeypatch):
    (tmp_path / "planted.py").write_text(EVERY_KIND_OF_FUNCTION)
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("planted")

    with edited("planted", EVERY_KIND_OF_FUNCTION.replace("old", "new")):
        assert module.results() == {"new"}
    assert sys.modules.pop("planted").results() == {"old"}
