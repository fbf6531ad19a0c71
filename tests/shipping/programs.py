"""This module installs Kubernetes' control plane, Helm, uv and the linters from conda-forge, and runs programs."""

import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.support.peers import cached, need

ROOT = Path(__file__).parents[2]
CHART = ROOT / "io/deploy/chart"
PACKAGES = Path(__file__).with_name("programs.txt")
PROGRAMS = ("actionlint", "etcd", "helm", "kube-apiserver", "kube-controller-manager", "kubectl", "shellcheck", "uv")
TIMEOUT_S = 480


class CommandFailed(Exception):
    """A command has ended with an exit code other than 0.  The message has the end of its output."""


def output_of(*command, timeout=TIMEOUT_S, **options) -> str:
    """Run a command, and return its standard output.  `options` are those of `subprocess.run`."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False, **options)
    if result.returncode:
        raise CommandFailed(f"{command[0]} failed:\n{result.stdout[-4000:]}{result.stderr[-4000:]}")
    return result.stdout


def copy_of_sources(copy: Path, *further_folders: str) -> Path:
    """Copy what an installation needs into the new directory `copy`, because a build leaves files beside it."""
    built = shutil.ignore_patterns("__pycache__", "*.egg-info", "*.so", "node_modules")
    for name in ("core", "docs", "io", "sim", "specs", ".github", *further_folders):
        shutil.copytree(ROOT / name, copy / name, symlinks=True, ignore=built)
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, copy)
    return copy


def program(name: str) -> Path:
    """Return the path of one of the `PROGRAMS`.  Skips the test if there is no micromamba to install them."""
    return cached("shipping", [PACKAGES], _install) / name


def install_from_conda_forge(prefix: Path, *arguments: str) -> None:
    """Create an environment in `prefix`.  `arguments` are its packages, and further options of `micromamba create`."""
    need("micromamba")
    with tempfile.TemporaryDirectory() as root:
        output_of(
            "micromamba", "create", "-qy", "--root-prefix", root, "--prefix", prefix, "-c", "conda-forge", *arguments
        )


def _install(into: Path) -> None:
    with tempfile.TemporaryDirectory() as home:
        install_from_conda_forge(Path(home, "programs"), *PACKAGES.read_text().split())
        for name in PROGRAMS:
            shutil.move(f"{home}/programs/bin/{name}", into)
