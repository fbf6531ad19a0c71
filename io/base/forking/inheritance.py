"""This module finds out what a new process would inherit from the calling thread, and a fork cannot be given later.

A fork server has inherited these things at its own start. So it may stand in for a plain start only while its starter
still has the same `Inheritance`.
"""

import os
from collections.abc import Mapping
from importlib.machinery import PathFinder
from typing import NamedTuple

from odradek.io.base.paths import is_visible

THREAD = "/proc/thread-self"
"""Namespaces, the signal mask, the affinity and the priority belong to a thread, and not to its whole process."""

READ_AT_START = (
    *("PYTHON", "_PYTHON", "__PYVENV", "SETUPTOOLS_", "LANG", "LC_", "LOCPATH", "TZ"),
    *("LD_", "GLIBC_", "MALLOC_", "MIMALLOC_", "OPENSSL_", "CRC32C_", "ODRADEK_COMPILED", "ODRADEK_INTERPRETED"),
)
"""The prefixes of the variables that Python, the C library or the imports of a node read once, at the start."""

LOAD_FOREIGN_CODE = ("LD_PRELOAD", "LD_AUDIT", "COVERAGE_PROCESS_START", "COVERAGE_PROCESS_CONFIG", "COV_CORE_SOURCE")
"""The variables that make each new process run foreign code, which may expect to see the start of each one."""

STATUS_FIELDS = (
    *("Uid", "Gid", "Groups", "Cap", "NoNewPrivs", "Seccomp", "TracerPid", "SigBlk", "SigIgn"),
    *("Cpus_allowed", "Mems_allowed", "THP_enabled"),
)
"""The prefixes of the lines in the file `status` that a child inherits (proc_pid_status(5))."""

ATTRIBUTE_FILES = ("limits", "cgroup", "oom_score_adj", "personality", "attr/current", "attr/exec")
NAMESPACES = ("cgroup", "ipc", "mnt", "net", "pid", "time_for_children", "user", "uts")


class Inheritance(NamedTuple):
    """The state of a starter that is fixed in its fork server. It is only compared."""

    command: tuple[str, ...]
    """The command line of the fork server, which names the interpreter and the starter's library folders."""
    variables: dict[str, str]
    """The variables of `READ_AT_START`."""
    attributes: tuple[str, ...]
    """The user, the limits, the namespaces, the signals that are blocked or ignored, and the like."""
    root: tuple[int, int]
    """The device and the inode of the root directory."""
    scheduling: tuple[int, int]
    """The policy and the priority."""
    installed_ns: int
    """When this file was installed. After an upgrade, a fork server would still have the old code."""


def current(command: list[str], environment: Mapping[str, str]) -> Inheritance | None:
    """Return what a fork server with this command line and environment would inherit now. Return None if no fork server
    can stand in for a plain start, as on any system without Linux's /proc."""
    python_path = environment.get("PYTHONPATH", "").split(os.pathsep) if environment.get("PYTHONPATH") else []
    if not all(map(os.path.isabs, python_path)):  # Its meaning changes with the directory.
        return None
    if any(name in environment for name in LOAD_FOREIGN_CODE) or PathFinder.find_spec("sitecustomize", python_path):
        return None
    try:
        if os.readlink(f"{THREAD}/ns/pid") != os.readlink(f"{THREAD}/ns/pid_for_children"):
            return None  # A child has other process ids than its starter.
        root = os.stat("/")
        return Inheritance(
            command=tuple(command),
            variables={name: value for name, value in environment.items() if name.startswith(READ_AT_START)},
            attributes=(
                *(line for line in _status() if line.startswith(STATUS_FIELDS)),
                *(_attribute(name) for name in ATTRIBUTE_FILES),
                *(os.readlink(path) for name in NAMESPACES if is_visible(path := f"{THREAD}/ns/{name}")),
            ),
            root=(root.st_dev, root.st_ino),
            scheduling=(os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0)),
            installed_ns=os.stat(__file__).st_ctime_ns,
        )
    except OSError:
        return None


def umask() -> int:
    """Return the umask. `os.umask` would change it for a moment, while other threads create files."""
    fields = dict(line.split(":", 1) for line in _status())
    return int(fields["Umask"], 8)


def _status() -> list[str]:
    with open(f"{THREAD}/status", "rb") as file:
        return [line.decode("latin-1") for line in file]


def _attribute(name: str) -> str:
    """The content of a file about this thread; empty if the kernel lacks the file, or keeps it from this user."""
    try:
        with open(f"{THREAD}/{name}", "rb") as file:
            return file.read().decode("latin-1")
    except OSError:
        return ""
