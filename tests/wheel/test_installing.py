"""Odradek, installed with its dependencies into a new environment outside of the checkout, serves records."""

import os
import sys
import tomllib
import venv
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.shipping.programs import ROOT, output_of
from tests.support.peers import need
from tests.support.releases import unpack

PACKAGES = ("core", "io", "sim", "specs")
SHIPPED = (".py", ".pyi", ".pxd", ".typed", ".tla", ".cfg", ".html", ".css", ".js", ".svg")
QUICK_CC = """sh -c 'exec cc "$@" -Og' cc"""
"""A compiler that hardly optimises.  The image, and the installation that all other tests use, have the usual build."""


def test_the_sdist_builds_from_a_git_url_and_its_compiled_wheel_installs_without_a_compiler(source, tmp_path):
    """`shipping/test_readme.py` builds in isolation, and without a compiler."""
    need("git", "cc")
    output_of(sys.executable, "-P", "-m", "build", "--sdist", "--no-isolation", cwd=source)
    unpack(next(source.glob("dist/*.tar.gz")).read_bytes(), tmp_path)
    (repository,) = tmp_path.glob("odradek-*")
    for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "--message=Copy"]):
        output_of("git", "-c", "user.name=tests", "-c", "user.email=", *command, cwd=repository)
    pip = (sys.executable, "-m", "pip")
    building = ("wheel", "--no-deps", "--no-build-isolation", f"git+{repository.as_uri()}")
    output_of(*pip, *building, cwd=tmp_path, env=os.environ | {"CC": QUICK_CC})
    (wheel,) = tmp_path.glob("*.whl")
    shipped = [path for name in PACKAGES for path in (source / name).rglob("*") if path.suffix in SHIPPED]
    shipped += [*source.glob("docs/**/*.md"), *source.glob("core/**/README.md")]
    with ZipFile(wheel) as archive:
        assert {f"odradek/{path.relative_to(source)}" for path in shipped} - set(archive.namelist()) == set()

    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv/bin/python"
    variables = os.environ | {"PATH": str(python.parent), "CC": "missing-cc"}
    variables.pop("PYTHONPATH", None)
    output_of(*pip, "--python", python, "install", "--no-compile", wheel, "kafka-python", cwd=tmp_path, env=variables)

    check = (python, "-P", Path(__file__).with_name("installed.py"), "kernel")
    assert "serves records" in output_of(*check, cwd=tmp_path, env=variables)


@pytest.mark.parametrize("dockerfile", ["io/deploy/Dockerfile", "sim/Dockerfile"])
def test_the_build_context_of_an_image_has_every_package_and_so_the_manual(dockerfile):
    """`shipping/test_image.py` builds the image, and reads a page in it."""
    rules = (ROOT / f"{dockerfile}.dockerignore").read_text("utf-8").split()

    assert {f"!{folder}" for folder in (*PACKAGES, "docs")} - set(rules) == set()


def test_the_extra_all_has_every_extra_for_users():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]

    assert extras["all"] == [f"odradek[{','.join(sorted(extras.keys() - {'all', 'quicktest', 'test'}))}]"]
