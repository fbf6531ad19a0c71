"""A planted bug takes effect in every kind of function. One that did nothing would look like a bug that is fixed."""

import importlib
import sys

from odradek.sim.canaries.edits import edited

SOURCE = """
def plain(): return "old"
def generic[T](): return "old"
class Plain:
    def method(self): return "old"
    def generic[T](self): return "old"
class Generic[T]:
    def method(self): return "old"
def results(): return {plain(), generic(), Plain().method(), Plain().generic(), Generic().method()}
"""


def test_an_edit_reaches_generic_functions_and_classes_and_is_undone(tmp_path, monkeypatch):
    (tmp_path / "planted.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("planted")

    with edited("planted", SOURCE.replace("old", "new")):
        assert module.results() == {"new"}
    assert sys.modules.pop("planted").results() == {"old"}
