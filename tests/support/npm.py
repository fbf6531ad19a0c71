"""This module installs the libraries of a Node program into the cache of `peers.py`."""

import shutil
from pathlib import Path

from tests.compat.harness import node
from tests.support.peers import cached, need, run, unavailable

INSTALL_TIMEOUT_S = 600


def command() -> list[str]:
    """The command line of npm. Skips the test without a Node.js that is new enough."""
    if node() is None:
        unavailable("needs a newer Node.js")
    need("npm")
    return [shutil.which("npm")]


def installed(name: str, project: Path) -> Path:
    """Return the `node_modules` for the package-lock.json in the folder `project`. Skips the test without npm."""
    files = [project / "package.json", project / "package-lock.json"]

    def install(into: Path) -> None:
        for file in files:
            shutil.copy(file, into)
        prefix = into.resolve()  # Behind a symbolic link, npm takes the project for a dependency that is not locked.
        run([*command(), "ci", "--prefix", prefix, "--ignore-scripts", "--no-audit", "--no-fund"], INSTALL_TIMEOUT_S)

    return cached(f"node-{name}", files, install) / "node_modules"
