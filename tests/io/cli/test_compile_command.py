"""A plain `odradek compile`, with a build that only writes the files of its result. `.ci/release` runs the real one."""

import os
import stat
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.metadata import version
from pathlib import Path

import pytest

from odradek.io.base.errors import Failed
from odradek.io.broker import compiled
from odradek.io.cli.installation import build_tools
from odradek.io.cli.installation import compile as command
from odradek.io.testing import Broker
from tests.support.owners import ROOT_USER, STRANGER, give

WITH_OWN_BUILD_IN = """
import pathlib, sys
from odradek.io.broker import compiled
from odradek.io.main import main
compiled.PREBUILT = pathlib.Path(sys.argv.pop(1))
sys.exit(main())
"""
"""The command `odradek`, whose first argument is the directory of the installation's own build."""


@pytest.fixture
def own(tmp_path, monkeypatch):
    """The directory of the installation's own build, in a package with the usual permissions."""
    home = tmp_path / "broker/prebuilt"
    home.parent.mkdir()
    home.parent.chmod(0o755)

    def build(work, environment):
        (work / "odradek").symlink_to(compiled.ROOT)
        (work / f"shared{EXTENSION_SUFFIXES[0]}").touch()

    def glob_without_the_package(path, pattern, glob=Path.glob):
        return () if pattern.startswith("odradek/") else glob(path, pattern)

    monkeypatch.setattr(Path, "glob", glob_without_the_package)
    monkeypatch.setattr(command, "_build", build)
    monkeypatch.setattr(command, "require_compiler", lambda: None)
    monkeypatch.setattr(command, "environment_with_tools", lambda folder: {})
    monkeypatch.setattr(compiled, "INTERPRETED", False)
    monkeypatch.delenv("ODRADEK_COMPILED", raising=False)
    for module in (command, compiled):
        monkeypatch.setattr(module, "PREBUILT", home)
    return home


def test_nodes_use_the_build_without_a_variable_and_a_second_command_changes_nothing(own, capsys):
    assert (compiled.chosen_build(), compiled.why_unused()) == (None, "")

    assert command.main([]) == 0
    first = (own / compiled.MANIFEST).stat().st_ino
    assert command.main([]) == 0

    assert compiled.chosen_build() is not None
    assert (own / compiled.MANIFEST).stat().st_ino == first
    assert "compiled already" in capsys.readouterr().out


@pytest.mark.parametrize("umask", [0o000, 0o077])
def test_the_build_has_the_permissions_of_the_installation(own, umask):
    before = os.umask(umask)
    try:
        command.main([])
    finally:
        os.umask(before)

    assert stat.S_IMODE(own.stat().st_mode) == 0o755
    assert {file.stat().st_mode for file in own.iterdir()} == {Path(command.__file__).stat().st_mode}


def test_after_an_upgrade_the_build_is_unused_until_it_is_replaced(own):
    own.mkdir()
    (own / "earlier.so").touch()
    (own / compiled.MANIFEST).write_text("0\nearlier earlier.so\n")

    assert compiled.chosen_build() is None
    assert compiled.why_unused().endswith("another version of Odradek or of Python: run odradek compile")

    command.main([])

    assert (compiled.why_unused(), (own / "earlier.so").exists()) == ("", False)


@pytest.mark.parametrize("is_outdated", [True, False])
def test_a_node_starts_interpreted_and_warns_only_if_its_installation_has_an_outdated_build(
    tmp_path, monkeypatch, is_outdated
):
    monkeypatch.delenv("ODRADEK_INTERPRETED", raising=False)  # With this variable, a node looks for no build.
    if is_outdated:
        (tmp_path / compiled.MANIFEST).write_text("0\nearlier earlier.so\n")

    with Broker(command=(sys.executable, "-P", "-c", WITH_OWN_BUILD_IN, str(tmp_path), "serve")) as broker:
        warnings = [line for line in broker.log().splitlines() if "the request path runs interpreted" in line]

    assert len(warnings) == is_outdated
    assert all("WARNING" in line and "of Python: run odradek compile" in line for line in warnings)


def test_a_user_who_cannot_write_to_the_installation_learns_of_the_other_way(own, monkeypatch, capsys):
    monkeypatch.setattr(os, "access", lambda *_: False)

    assert command.main([]) == 1
    assert "odradek compile ./compiled" in capsys.readouterr().err


def test_the_remains_of_a_killed_build_are_no_sources(tmp_path):
    (tmp_path / "io/broker/prebuilt/build-1").mkdir(parents=True)
    before = compiled.fingerprint(tmp_path)

    (tmp_path / "io/broker/prebuilt/build-1/copy.py").write_text("MS = 1")

    assert (compiled.fingerprint(tmp_path), compiled.sources(tmp_path)) == (before, [])


def test_a_missing_compiler_is_named_before_anything_is_downloaded(monkeypatch):
    monkeypatch.setenv("CC", "no-such-compiler -O2")

    with pytest.raises(Failed, match="the C compiler no-such-compiler is missing"):
        build_tools.require_compiler()


@pytest.mark.parametrize(
    ("requirement", "is_satisfied"),
    [
        ("pytest>=7", True),
        ("pytest>=7,<999", True),
        ("pytest>=999", False),
        ("pytest>=1,<{}", False),
        ("none>=1", False),
    ],
)
def test_an_installed_tool_counts_only_in_a_fitting_version(requirement, is_satisfied):
    assert build_tools.is_satisfied(requirement.format(version("pytest"))) == is_satisfied


def test_missing_tools_go_into_the_folder_of_the_build(tmp_path, monkeypatch):
    installer = "import sys, pathlib; pathlib.Path(sys.argv[3]).write_text(' '.join(sys.argv[4:]))"
    monkeypatch.setattr(build_tools, "requirements_of", lambda extra: ["mypy>=999"])
    monkeypatch.setattr(build_tools, "_installer", lambda: [sys.executable, "-c", installer])

    environment = build_tools.environment_with_tools(tmp_path / "tools")

    assert (tmp_path / "tools").read_text() == "mypy>=999"
    assert environment["PYTHONPATH"].split(os.pathsep)[0] == str(tmp_path / "tools")


def test_a_failed_download_shows_the_words_of_the_installer(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(build_tools, "requirements_of", lambda extra: ["mypy>=999"])
    monkeypatch.setattr(build_tools, "_installer", lambda: [sys.executable, "-c", "raise SystemExit('no index')"])

    with pytest.raises(Failed, match="install the tools yourself"):
        build_tools.environment_with_tools(tmp_path)

    assert "no index" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["uv.toml", "pyproject.toml"])
@pytest.mark.parametrize(("owner", "is_avoided"), [(STRANGER, True), (ROOT_USER, False)])
def test_uv_gets_no_settings_of_another_user(tmp_path, monkeypatch, capsys, name, owner, is_avoided):
    (tmp_path / name).touch()
    give(tmp_path / name, owner)
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setattr(build_tools, "find_spec", lambda module: None)
    monkeypatch.setattr(build_tools.shutil, "which", lambda program: program)

    assert (build_tools._installer()[-2:] == ["--directory", "/"]) == is_avoided
    assert (f"{name} belongs to another user" in capsys.readouterr().err) == is_avoided
