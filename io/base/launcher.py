"""The launcher starts Odradek's child processes: nodes, and the worker that compacts logs.

It assumes nothing about the *host*, which is the program that has imported Odradek into this process.

* The host may have put Odradek on `sys.path` itself, as a zipapp or a folder of vendored packages does. The child then
  gets these folders too, but not those of the host's own scripts and tests, whose modules might hide a library.
* It may be frozen, as by PyInstaller, so that `sys.executable` is the host itself. It must then call `freeze_support`.
* It may fork. A child learns of its starter's end from the end of its standard input. So the launcher closes that
  pipe in every fork of the host.

`forking/` makes repeated starts of a node quick, with a child of this launcher that does nothing but fork.

Invariant: the launcher never forks the host without `exec`, and never runs the host's own main program, except that
of a frozen host up to its call of `freeze_support`.
"""

import errno
import os
import site
import subprocess
import sys
import threading
import weakref
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, Protocol

from odradek.io.base.program import RUN_MODULE

PACKAGE = "odradek.io."

_BOOTSTRAP = (
    "import runpy, site, sys; "
    "new = [folder for folder in {folders!a} if folder not in sys.path]; "
    "at = min([sys.path.index(own) for own in site.getsitepackages() if own in sys.path] + [len(sys.path)]); "
    "sys.path[at:at] = [folder for folder in {preferred!a} if folder in new]; "
    "[site.addsitedir(folder) for folder in new]; "
    "runpy.run_module(sys.argv.pop(1), run_name='__main__', alter_sys=True)"
)
"""The program that replaces `-m` if the host has library folders. The `preferred` ones go before the interpreter's own
packages, as in the host. PYTHONPATH would not do, because it ignores the `.pth` files in a folder."""


class Lifeline(Protocol):
    """This process's end of a pipe or socket that is the standard input of a child."""

    def fileno(self) -> int: ...


_supports_frozen_children = threading.Event()
_lifelines: weakref.WeakSet[Lifeline] = weakref.WeakSet()
_launching = threading.RLock()
"""It keeps other threads from forking between the creation of a pipe and its entry into `_lifelines`."""


class UnfitHost(OSError):
    """The program that hosts this process cannot run a module of Odradek; `strerror` says what it lacks."""


def launch(command: Sequence[str], **options: Any) -> subprocess.Popen[bytes]:
    """Start a command, with the `options` of `subprocess.Popen`. Raises OSError."""
    adapted = for_this_host(command)
    with launching():
        process = subprocess.Popen(adapted, **options)
        if process.stdin is not None:
            hold_lifeline(process.stdin)
    return process


@contextmanager
def launching() -> Iterator[None]:
    """In this block, no other thread forks or starts a child."""
    _guard_forks()
    with _launching:
        yield


def hold_lifeline(lifeline: Lifeline) -> None:
    """Keep a lifeline from all forks of this process. Create it and call this in one block of `launching`."""
    _lifelines.add(lifeline)


def is_frozen() -> bool:
    """Whether `sys.executable` is the host program itself, and no Python."""
    # If this process has the arguments for a module of Odradek, its starter has mistaken this program for Python.
    # Starting it in that way again would never end.
    return bool(getattr(sys, "frozen", False) or "__compiled__" in globals() or _module_in(sys.argv[1:]))


def for_this_host(command: Sequence[str]) -> list[str]:
    """Adapt a command line that contains a `program.module_command`, perhaps after a wrapper such as `nice`. Any
    other is returned as it is. Raises `UnfitHost`."""
    words = list(command)
    for at, word in enumerate(words):
        if word == sys.executable and _module_in(words[at + 1 :]):
            return [*words[:at], *_module_runner(), *words[at + 1 + len(RUN_MODULE) :]]
    return words


def freeze_support() -> None:
    """Let a frozen program, such as one of PyInstaller, start brokers. Call this before the program does anything else.

    A broker is the program's own executable, started again. In that process this function runs the broker, and does not
    return. In any other process it returns at once.
    """
    _supports_frozen_children.set()
    if module := _module_in(sys.argv[1:]):
        import runpy  # noqa: PLC0415 - start-up time

        del sys.argv[1 : 2 + len(RUN_MODULE)]
        runpy.run_module(module, run_name="__main__")
        sys.exit()


def _module_in(arguments: Sequence[str]) -> str:
    """The module of Odradek that these arguments of an interpreter would run, or ""."""
    match arguments[:3]:
        case [first, second, module] if (first, second) == RUN_MODULE and str(module).startswith(PACKAGE):
            return module
    return ""


def _module_runner() -> list[str]:
    """The words before the name of a module in the command line that runs it."""
    if is_frozen():
        if not _supports_frozen_children.is_set():
            raise UnfitHost(errno.ENOEXEC, "a frozen program must first call odradek.io.testing.freeze_support()")
        return [sys.executable, *RUN_MODULE]
    own_folders = {*site.getsitepackages(), site.getusersitepackages()}
    entries = [os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)]
    folders = [entry for entry in entries if entry not in own_folders and _has_libraries(entry)]
    if not folders:
        return [_interpreter(), *RUN_MODULE]
    first_own = next((at for at, entry in enumerate(entries) if entry in own_folders), len(entries))
    preferred = [folder for folder in folders if entries.index(folder) < first_own]
    return [_interpreter(), "-P", "-c", _BOOTSTRAP.format(folders=folders, preferred=preferred)]


def _interpreter() -> str:
    """The path of Python. In a server that embeds it, such as uWSGI, `sys.executable` is that server, or is empty."""
    installed = os.path.join(sys.prefix, "bin", "python{}.{}".format(*sys.version_info))
    if "python" not in os.path.basename(sys.executable or "").lower() and os.access(installed, os.X_OK):
        return installed
    if not sys.executable:
        raise UnfitHost(errno.ENOENT, f"this program embeds Python, and there is no {installed}")
    return sys.executable


def _has_libraries(entry: str) -> bool:
    """Whether an entry of `sys.path` has Odradek or installed packages. An archive is assumed to have them."""
    try:
        return any(name == "odradek" or name.endswith(".dist-info") for name in os.listdir(entry))
    except OSError as error:
        return error.errno == errno.ENOTDIR


@cache
def _guard_forks() -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=_launching.acquire, after_in_parent=_launching.release, after_in_child=_disown)


def _disown() -> None:
    """In a new fork, replace each lifeline by /dev/null. Its file object stays valid, and may be closed later."""
    _launching.release()
    for pipe in list(_lifelines):
        with suppress(OSError, ValueError), open(os.devnull, "wb") as nothing:
            os.dup2(nothing.fileno(), pipe.fileno(), inheritable=False)
    _lifelines.clear()
