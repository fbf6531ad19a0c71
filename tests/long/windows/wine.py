"""This module installs Odradek into a Windows CPython, and runs programs with Wine.

Python, Node and Java are conda-forge's builds for Windows. Odradek is in a virtual environment, so it runs behind the
launchers `python.exe` and `odradek.exe`, as a user's does.

Wine 8 lacks a few functions of Windows. `wine_sitecustomize.py` and `_build_random_library` fill these gaps.
"""

import marshal
import os
import shutil
import ssl
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import distribution
from pathlib import Path

import pytest_odradek

import odradek.core
from tests.support.peers import cached, need, run

ROOT = Path(__file__).parents[3]
PROGRAMS = ROOT / "tests/support/windows.txt"
VERSIONS = ROOT / ".ci/versions/venv.txt"
TEST_PACKAGES = ("confluent-kafka", "hypothesis", "pytest", "pytest-timeout")
PACKAGES = ("core", "docs", "io", "sim", "specs")
DOWNLOAD_S = 900
RUN_S = 1500

UNWANTED_LIBRARIES = "mscoree,mshtml=;winedbg.exe,winemenubuilder.exe=d"
"""Wine would download the first two, start a debugger after a crash, and add entries to the user's menus."""

WRITE_LAUNCHER = """
import sys
from pip._vendor.distlib.scripts import ScriptMaker
maker = ScriptMaker(None, sys.prefix + "/Scripts")
maker.clobber = True
maker.variants = {""}
maker.make("odradek = odradek.io.main:main")
"""
"""This program writes `odradek.exe` as pip does."""


class Wine:
    """A Windows installation in the folder `home`, with the server of Wine that belongs to it."""

    def __init__(self, home: Path) -> None:
        self.programs = home / "programs"
        self.environment = home / "venv"
        self.python = self.environment / "Scripts/python.exe"
        self.odradek = self.environment / "Scripts/odradek.exe"
        folders = (
            self.python.parent,
            self.programs,
            self.programs / "Library/bin",
            self.programs / "Library/lib/jvm/bin",
        )
        of_linux = ("PYTHON", "PYTEST", "ODRADEK", "VIRTUAL_ENV", "JAVA", "TMPDIR", "DISPLAY")
        self.variables = {name: value for name, value in os.environ.items() if not name.startswith(of_linux)} | {
            "CI": "true",
            "LC_ALL": "C.UTF-8",
            "WINEPREFIX": str(home / "prefix"),
            "WINEPATH": ";".join(map(windows_path, folders)),
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": UNWANTED_LIBRARIES,
        }

    def start(self, *command: str | Path, **variables: str) -> subprocess.Popen[str]:
        """Start a Windows program. Its streams are pipes, because Wine cannot pass files on to Python."""
        self.pack_bytecode()
        return subprocess.Popen(
            ["wine", *command],
            cwd=ROOT,
            env=self.variables | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
        )

    def output_of(self, *command: str | Path, **variables: str) -> str:
        """Run a Windows program, which must succeed."""
        with self.start(*command, **variables) as process:
            try:
                output, _ = process.communicate(timeout=RUN_S)
            finally:
                process.kill()
        assert process.returncode == 0, output[-30_000:]
        return output

    def pack_bytecode(self) -> None:
        """Write the bytecode that Python has cached so far into one file, for `wine_sitecustomize.py`. An index follows
        it, with the source and the range of each module, and then the position of that index."""
        library = self.programs / "Lib"
        packed = bytearray()
        index = {}
        for root in (library, library / "site-packages", self.environment / "Lib/site-packages"):
            for cache in root.glob("**/__pycache__/*.pyc"):
                source = cache.parent.parent / f"{cache.name.partition('.')[0]}.py"
                parts = source.relative_to(root).with_suffix("").parts
                if parts[0] != "site-packages" and "pytest-" not in cache.name and (code := _bytecode(source, cache)):
                    name = ".".join(parts).removesuffix(".__init__")
                    index[name] = (windows_path(source), len(packed), len(packed) + len(code))
                    packed += code
        self.environment.mkdir(exist_ok=True)
        draft = self.environment / "bytecode.draft"
        draft.write_bytes(packed + marshal.dumps(index) + len(packed).to_bytes(8))
        draft.replace(self.environment / "bytecode.pack")

    @contextmanager
    def booted(self) -> Iterator[None]:
        """Keep Wine's server and services running during the block, and then end all processes of this installation.
        Services that a later program started would inherit its pipes, and keep them open."""
        os.makedirs(self.variables["WINEPREFIX"], exist_ok=True)
        try:
            self._run_without_pipes("wineserver", "--persistent")
            self._run_without_pipes("wine", "wineboot")
            yield
        finally:
            self._run_without_pipes("wineserver", "--kill")
            self._run_without_pipes("wineserver", "--wait")

    def _run_without_pipes(self, *command: str) -> None:
        nothing = subprocess.DEVNULL
        subprocess.run(command, env=self.variables, stdout=nothing, stderr=nothing, timeout=RUN_S, check=False)


def _bytecode(source: Path, cache: Path) -> bytes:
    """Return the marshalled code in a `.pyc` file, or nothing if its header does not fit the source (PEP 552)."""
    if not source.exists():
        return b""
    content = cache.read_bytes()
    status = source.stat()
    return content[16:] if content[4:16] == struct.pack("<III", 0, int(status.st_mtime), status.st_size) else b""


def windows_path(path: Path) -> str:
    """Return the name that a path has in Wine."""
    return "Z:" + str(path).replace("/", "\\")


@contextmanager
def installed() -> Iterator[Wine]:
    """Yield Wine with the Odradek that is under test. Skips the test if a program for the installation is missing."""
    need("wine", "wineserver", "micromamba", "uv", "as", "ld", "objcopy")
    wine = Wine(cached("windows", [PROGRAMS, VERSIONS], _download))
    shutil.copy2(Path(__file__).with_name("wine_sitecustomize.py"), wine.programs / "Lib/sitecustomize.py")
    with wine.booted():
        wine.output_of("winecfg", "-v", "win10")
        _build_random_library(Path(wine.variables["WINEPREFIX"], "drive_c/windows/system32"))
        wine.output_of(
            wine.programs / "python.exe", "-m", "venv", "--without-pip", "--system-site-packages", wine.environment
        )
        _copy_odradek(wine.environment / "Lib/site-packages")
        wine.output_of(wine.python, "-c", WRITE_LAUNCHER)
        wine.output_of(wine.odradek, "run", "--", "cmd", "/c", "exit")  # This compiles the modules of a node.
        yield wine


def _download(home: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        create = ["micromamba", "create", "-qy", "--root-prefix", scratch, "--prefix", home / "programs"]
        run([*create, "--platform", "win-64", "-c", "conda-forge", *PROGRAMS.read_text().split()], DOWNLOAD_S)
        variables = [f"UV_CACHE_DIR={scratch}/uv", "UV_HTTP_TIMEOUT=180"]
        if trusted := ssl.get_default_verify_paths().cafile:  # uv may reach its index through a proxy of this network.
            variables.append(f"SSL_CERT_FILE={trusted}")
        version = PROGRAMS.read_text().split()[0].removeprefix("python=")
        target = [
            "--target",
            home / "programs/Lib/site-packages",
            "--python-platform=windows",
            "--python-version",
            version,
        ]
        wanted = ["-c", VERSIONS, "-r", ROOT / "pyproject.toml", "--extra=console", *TEST_PACKAGES]
        run(["env", *variables, "uv", "pip", "install", "--quiet", "--only-binary=:all:", *target, *wanted], DOWNLOAD_S)


def _build_random_library(system_folder: Path) -> None:
    """Wheels in Rust and programs in Go call `ProcessPrng`. This library forwards it to the older `RtlGenRandom`."""
    with tempfile.TemporaryDirectory() as scratch:
        exports = Path(scratch, "exports.def")
        exports.write_text("LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
        run(["as", "-o", f"{scratch}/empty.elf", os.devnull], RUN_S)
        run(["objcopy", "-O", "pe-x86-64", f"{scratch}/empty.elf", f"{scratch}/empty.o"], RUN_S)
        library = system_folder / "bcryptprimitives.dll"
        run(["ld", "-m", "i386pep", "--shared", "-e", "0", f"{scratch}/empty.o", exports, "-o", library], RUN_S)


def _copy_odradek(site_packages: Path) -> None:
    """Replace the package, without what is compiled for Linux. The bytecode of unchanged modules stays valid."""
    for stale in site_packages.rglob("*.py"):
        stale.unlink()
    source = Path(odradek.core.__file__).resolve().parents[1]
    left_out = shutil.ignore_patterns("__pycache__", "*.so", "prebuilt", "libraries")
    for package in PACKAGES:
        shutil.copytree(source / package, site_packages / "odradek" / package, ignore=left_out, dirs_exist_ok=True)
    shutil.copy2(pytest_odradek.__file__, site_packages)
    description = site_packages / "odradek.dist-info"
    description.mkdir(exist_ok=True)
    for name in ("METADATA", "entry_points.txt"):
        (description / name).write_text(distribution("odradek").read_text(name), "utf-8")
