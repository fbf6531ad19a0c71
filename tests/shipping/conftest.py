import shutil

import pytest

from tests.shipping.programs import ROOT


@pytest.fixture
def source(tmp_path):
    """A copy of the sources, because a build leaves files beside them."""
    copy = tmp_path / "source"
    built = shutil.ignore_patterns("__pycache__", "*.egg-info", "*.so")
    for name in ("core", "io", "sim", "specs", ".github"):
        shutil.copytree(ROOT / name, copy / name, symlinks=True, ignore=built)
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, copy)
    return copy
