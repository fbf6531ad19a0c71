"""This module provides the tools that `odradek compile` needs: a C compiler, Python's headers, mypyc and setuptools.

The first two must be on the machine. The Python packages are used from the installation if it has fitting versions.
Otherwise they are downloaded into the folder of the build, from the package index that pip or uv is configured for.

Invariant: no package of the user's environment is installed, upgraded or removed.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from importlib.metadata import PackageNotFoundError, version
from importlib.util import find_spec
from pathlib import Path

from odradek.io.base.errors import Failed
from odradek.io.base.file_owners import is_foreign
from odradek.io.base.installer import install_command, requirements_of
from odradek.io.base.paths import exists

EXTRA = "compile"
DOWNLOAD_S_MAX = 600
SHOWN_CHARS = 2_000


def require_compiler() -> None:
    """Raise `Failed` if the machine lacks the C compiler or the headers that belong to this Python."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")[0]
    if shutil.which(compiler) is None:
        raise Failed(f"the C compiler {compiler} is missing: install it (gcc on Debian), or name another in CC")
    header = Path(sysconfig.get_path("include"), "Python.h")
    if not exists(header):
        raise Failed(f"{header} is missing: install Python's headers (python3-dev on Debian)")


def environment_with_tools(folder: Path) -> dict[str, str]:
    """Return the variables for a Python process that can import mypyc and setuptools. If the installation lacks them,
    they are downloaded into `folder` first. Raises `Failed`."""
    requirements = requirements_of(EXTRA)
    if find_spec("mypyc") and find_spec("setuptools") and all(map(is_satisfied, requirements)):
        return dict(os.environ)
    installer = _installer()
    if not requirements or installer is None:
        raise Failed(f"mypyc or setuptools is missing: {install_command(EXTRA)}")

    print(f"downloading {' and '.join(requirements)}, for this build only", file=sys.stderr)
    command = [*installer, "--quiet", "--target", str(folder), *requirements]
    try:
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=DOWNLOAD_S_MAX, check=True)
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        print((error.stderr or b"").decode(errors="replace")[-SHOWN_CHARS:], file=sys.stderr)
        raise Failed(f"the download failed: install the tools yourself, with {install_command(EXTRA)}") from None
    return {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, (str(folder), os.environ.get("PYTHONPATH"))))}


def is_satisfied(requirement: str) -> bool:
    """Whether an installed package fits a requirement such as `mypy>=2.5,<2.6`, which has only `>=` and `<`."""
    try:
        installed = _numbers(version(re.split("[<>]", requirement)[0]))
    except PackageNotFoundError:
        return False
    return all(
        installed >= _numbers(bound) if comparison == ">=" else installed < _numbers(bound)
        for comparison, bound in re.findall(r"(>=|<)([\d.]+)", requirement)
    )


def _numbers(release: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", release)))


def _installer() -> list[str] | None:
    """Return a command that installs packages for this Python. The environments that uv makes have no pip."""
    if find_spec("pip") is not None:
        return [sys.executable, "-P", "-m", "pip", "install", "--disable-pip-version-check"]
    if uv := shutil.which("uv"):
        return [uv, "pip", "install", "--python", sys.executable, *_avoiding_foreign_settings()]
    return None


def _avoiding_foreign_settings() -> list[str]:
    """Return the options that keep uv from taking its package index from another user's file. It looks for settings in
    the current directory and in all above it."""
    for folder in (Path.cwd(), *Path.cwd().parents):
        for path in filter(is_foreign, (folder / "uv.toml", folder / "pyproject.toml")):
            print(f"{path} belongs to another user, so uv gets no settings of a project", file=sys.stderr)
            return ["--directory", os.sep]
    return []
