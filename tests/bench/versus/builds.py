"""This module provides the commands that run the present installation of Odradek, or an earlier commit.

Invariant: a commit is built like the present installation. It has the same interpreter and bytecode files, and its
record kernel and its request path are compiled if those of the installation are. Builds stay in the cache of the tests.
"""

import compileall
import os
import subprocess
import sys
from pathlib import Path

from odradek.core.records.fields import COMPILED
from odradek.io.broker.compiled import chosen_build
from tests.bench.command_line import progress
from tests.bench.sides import CHECKOUT
from tests.support import releases
from tests.support.peers import cached, run
from tests.support.releases import Command

RELEASE = "0.11.0"
RELEASE_COMMIT = "34615d968"
MAIN = ("-m", "odradek.io.main")
BUILD_TIMEOUT_S = 1_800


def _python(*variables: str) -> Command:
    return "env", "PYTHONDONTWRITEBYTECODE=", *variables, sys.executable, "-P"


def present(*variables: str) -> Command:
    """Return `python` with the present installation, and with these further variables (`NAME=VALUE`).

    The command repeats the variables that select a build, because `Broker` removes them from the environment.
    """
    names = ("ODRADEK_COMPILED", "ODRADEK_INTERPRETED")
    return _python(*(f"{name}={os.environ[name]}" for name in names if name in os.environ), *variables)


def compiled(directory: Path, *variables: str) -> Command:
    """Return the command of `present`, with the build that `odradek compile` wrote into `directory`."""
    return present(f"ODRADEK_COMPILED={directory.absolute()}", *variables)


def earlier(revision: str) -> Command:
    """Return `python` with the code of `RELEASE`, or of any revision that git knows. The first call builds it."""
    git = ["git", "-C", CHECKOUT, "rev-parse", "--short=12", RELEASE_COMMIT if revision == RELEASE else revision]
    found = subprocess.run(git, capture_output=True, text=True, timeout=releases.GIT_TIMEOUT_S, check=False)
    if found.returncode:
        raise SystemExit(f"this checkout does not have {revision}: name a commit, or fetch the whole history")
    commit = found.stdout.strip()
    interpreter = [Path(sys.executable)]
    home = cached(f"bench-{commit}-{'kernel' if COMPILED else 'pure'}", interpreter, lambda into: _build(commit, into))
    path = f"PYTHONPATH={home}"
    if chosen_build() is None:
        return _python(path)

    def compile_request_path(into: Path) -> None:
        progress(f"compiling the request path of {commit}")
        # mypyc takes imported modules from the present installation, unless MYPYPATH has a regular package.
        (home / "odradek/__init__.pyi").touch()
        run([*_python(path, f"MYPYPATH={home}"), *MAIN, "compile", into], BUILD_TIMEOUT_S)

    return _python(path, f"ODRADEK_COMPILED={cached(f'bench-{commit}-requests', interpreter, compile_request_path)}")


def _build(commit: str, home: Path) -> None:
    progress(f"building {commit}")
    releases.running(commit, home)
    root = home / "odradek"
    if COMPILED and (root / "core/records/fields.pxd").exists():  # The first releases have no record kernel.
        setup = ["env", "-C", root, "ODRADEK_BUILD=kernel", sys.executable, "setup.py"]
        run([*setup, "build_ext", "--inplace"], BUILD_TIMEOUT_S)
    for package in ("core", "io"):
        compileall.compile_dir(root / package, quiet=1)
