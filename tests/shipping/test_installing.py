"""Odradek, installed with its dependencies into a new environment outside of the checkout, serves records."""

import os
import shutil
import sys
import tomllib
import venv
from pathlib import Path

from tests.shipping.programs import ROOT, output_of
from tests.support.peers import need


def install_and_check(requirement, home, *, compiler, expected_build):
    (home / "bin").mkdir()
    (home / "bin/git").symlink_to(shutil.which("git"))
    variables = os.environ | ({} if compiler else {"PATH": str(home / "bin"), "CC": "missing-cc"})
    variables.pop("PYTHONPATH", None)
    venv.create(home / "venv", symlinks=True)
    python = home / "venv/bin/python"
    install = ("-m", "pip", "--python", python, "install", "--no-compile", requirement, "kafka-python")
    output_of(sys.executable, *install, cwd=home, env=variables)
    return output_of(python, "-P", Path(__file__).with_name("installed.py"), expected_build, cwd=home, env=variables)


def test_a_git_url_installs_with_a_compiler(source, tmp_path):
    """`test_readme.py` installs the sources without one."""
    need("git", "cc")
    for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "--message=Copy"]):
        output_of("git", "-c", "user.name=tests", "-c", "user.email=", *command, cwd=source)
    requirement = f"git+{source.as_uri()}"

    assert "serves records" in install_and_check(requirement, tmp_path, compiler=True, expected_build="kernel")


def test_a_compiled_wheel_from_the_sdist_installs_without_a_compiler(source, tmp_path):
    need("git", "cc")
    output_of(sys.executable, "-P", "-m", "build", "--no-isolation", cwd=source)
    (wheel,) = source.glob("dist/*.whl")

    assert "serves records" in install_and_check(wheel, tmp_path, compiler=False, expected_build="kernel")


def test_the_extra_all_has_every_extra_for_users():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]

    assert extras["all"] == [f"odradek[{','.join(sorted(extras.keys() - {'all', 'test'}))}]"]
