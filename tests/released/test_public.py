"""What `docs/reference/python.md` lists as public exists, and what a release had keeps its import path."""

import re
import subprocess
import sys
import tarfile
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import get_args

import pytest

import odradek.io
from odradek.core import effects, events
from odradek.io.moved import MOVED_INTO, present_name

HERE = Path(__file__).parent
LISTED = (HERE.parents[1] / "docs" / "reference" / "python.md").read_text("utf-8")
PUBLIC = {module: re.findall(r"`(\w+)`", names) for module, names in re.findall(r"(?m)^\| `(.+?)` \|(.*?)\|", LISTED)}
PROMISED = (
    *("odradek.io.testing", "odradek.io.main", "pytest_odradek", "odradek.io.client", "odradek.io.faults.control"),
    *("odradek.io.registry.service", "odradek.io.shims.tools", "odradek.io.deploy.image", "odradek.specs"),
    *("odradek.core.node", "odradek.core.events", "odradek.core.effects", "odradek.core.configs"),
    *("odradek.sim.main", "odradek.sim.history", "odradek.sim.testing", "odradek.core.limits"),
)


def released_modules(folder: str = "format-2") -> list[str]:
    """Release 0.2.0 promised all its modules under `odradek.io`; later releases promise those of `PROMISED`."""
    with tarfile.open(HERE / folder / "release.tar.xz") as release:
        paths = [name[:-3].removesuffix("/__init__") for name in release.getnames() if name.endswith(".py")]
    return [f"odradek.{path.replace('/', '.')}" for path in paths if path.startswith("io/")]


def test_every_event_and_effect_of_a_driver_is_listed():
    for module, union in ((effects, effects.Effect), (events, events.Event)):
        assert {kind.__name__ for kind in get_args(union)} <= set(PUBLIC[module.__name__])


def test_no_released_module_leaves_the_list():
    assert [module for module in PROMISED if module not in PUBLIC] == []


@pytest.mark.parametrize("module", PUBLIC)
def test_every_listed_name_exists(module):
    found = import_module(module)

    assert [name for name in PUBLIC[module] if not hasattr(found, name)] == []


@pytest.mark.parametrize("module", [module for module in PUBLIC if present_name(module)])
def test_a_public_path_that_has_moved_has_a_stub_for_type_checkers(module):
    stub = Path(odradek.io.__file__).parent.joinpath(*module.split(".")[2:]).with_suffix(".pyi")

    expected = [f"from {present_name(module)} import {name} as {name}" for name in PUBLIC[module]]
    assert stub.read_text("utf-8").splitlines() == expected


def test_a_released_name_gives_the_present_module_and_no_copy():
    modules = {name: import_module(name) for name in released_modules()}
    moved = {name: module for name, module in modules.items() if present_name(name) and not hasattr(module, "__path__")}

    assert len(moved) > 100
    assert [name for name, module in moved.items() if module is not sys.modules[present_name(name)]] == []


@pytest.mark.parametrize("name", ["odradek.io.client_nothing", "odradek.io.registry.nothing", "odradek.io.nothing"])
def test_a_name_that_no_release_had_is_not_found(name):
    with pytest.raises(ModuleNotFoundError, match=name):
        import_module(name)


def test_the_scripts_that_a_release_wrote_still_run():
    script = [sys.executable, "-P", "-m", "odradek.io.shims.tools", "kafka-storage", "random-uuid"]

    done = subprocess.run(script, capture_output=True, text=True, check=False, timeout=60)

    assert (done.returncode, done.stderr, len(done.stdout.strip())) == (0, "", 22)


@pytest.mark.parametrize("home", [home for home in MOVED_INTO if "." in home])
def test_a_module_that_moved_into_a_folder_keeps_its_path(home):
    for name in MOVED_INTO[home].split():
        old = find_spec(f"odradek.io.{home.partition('.')[0]}.{name}")

        assert old.origin == find_spec(f"odradek.io.{home}.{name}").origin


@pytest.mark.parametrize("folder", ["format-6", "format-7", "format-8", "format-9"])
def test_each_module_of_the_last_releases_under_io_is_found(folder):
    assert [name for name in released_modules(folder) if find_spec(name) is None] == []
