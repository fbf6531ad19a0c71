"""This module provides what tests need besides Python: programs of the machine, and a cache for what is downloaded or
built.

The cache is in `ODRADEK_TEST_CACHE`, or else in the user's cache directory.

Invariant: an entry of the cache is complete or absent, also when several test processes want it at once.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NoReturn

import pytest


def need(*programs: str) -> None:
    """Skip the test unless all these programs are on `PATH`.  In CI the test fails instead."""
    if reason := missing(*programs):
        unavailable(reason)


def missing(*programs: str) -> str | None:
    """A sentence that names those of the programs that are not on `PATH`, or None."""
    absent = [name for name in programs if shutil.which(name) is None]
    return f"needs {' and '.join(absent)} on PATH" if absent else None


def unavailable(reason: str) -> NoReturn:
    """Skip the test.  In CI it fails instead."""
    if os.environ.get("CI") == "true":
        pytest.fail(f"{reason}; nothing is skipped in CI")
    pytest.skip(reason)


def run(command: Sequence[str | Path], timeout_s: float) -> None:
    """Run a step of a build.  If it fails, the error has the end of its output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
    assert done.returncode == 0, f"{command[0]} failed:\n{done.stdout[-4000:]}{done.stderr[-4000:]}"


def cached(name: str, inputs: Iterable[Path], build: Callable[[Path], object]) -> Path:
    """The directory that `build` fills.  It is built again when the content of one of the `inputs` changes."""
    usual = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "odradek-tests")
    cache = Path(os.environ.get("ODRADEK_TEST_CACHE") or usual)
    entry = cache / f"{name}-{hashlib.sha256(b''.join(path.read_bytes() for path in inputs)).hexdigest()[:12]}"
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Its holder's `build` has a time-out.
        if not entry.exists():
            partial = cache / f"{name}.partial"
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            build(partial)
            partial.rename(entry)
    return entry
