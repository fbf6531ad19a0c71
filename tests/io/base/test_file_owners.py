"""Which of the files that a search has found may be used."""

import os

import pytest

from odradek.io.base.file_owners import is_foreign
from tests.support.owners import LAYOUTS, TESTER, built


@pytest.mark.parametrize("layout", LAYOUTS.values(), ids=LAYOUTS)
def test_only_a_strangers_file_is_foreign(layout, monkeypatch):
    with built(layout) as (top, test_directory):
        monkeypatch.chdir(test_directory)
        monkeypatch.setattr(os, "geteuid", lambda: TESTER)

        assert is_foreign(top / (layout.ignored or layout.used)) == bool(layout.ignored)


def test_a_missing_file_is_not_foreign(tmp_path):
    assert not is_foreign(tmp_path / "missing")
