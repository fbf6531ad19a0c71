"""This module finds the ancestors and the descendants of a process.

Windows never gives an orphan another parent, and reuses process ids quickly. So the id of a parent counts only if that
process is older than its child. An open handle keeps the id of its process from being reused.

The *starter* of a broker is the program that wants it, such as a test. A *launcher* is a process between the two that
only passes the arguments on, such as `odradek.exe`.
"""

import _winapi
import ctypes
import os
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress

from odradek.io.base.windows import api

assert sys.platform == "win32"

TO_WATCH = _winapi.SYNCHRONIZE | 0x1000
"""The rights to wait for a process, and to query its parent and its age."""
TO_READ_MEMORY = 0x10
TO_CONTROL = TO_WATCH | 0x801
"""These rights also allow to terminate and to suspend it."""

SNAPSHOT_OF_PROCESSES = 2
BASIC_INFORMATION = 0


class Process:
    """An open handle of a process. The constructor raises PermissionError if the process denies these rights, and
    another OSError if there is no such process."""

    def __init__(self, pid: int, rights: int = TO_WATCH) -> None:
        self.pid = pid
        is_inherited = False
        self.handle = _winapi.OpenProcess(rights, is_inherited, pid)
        weakref.finalize(self, _winapi.CloseHandle, self.handle).atexit = False

    @property
    def created_at(self) -> int:
        """When the process was created, in units of 100 ns."""
        created, *others = (ctypes.c_uint64() for _ in range(4))
        api.GetProcessTimes(self.handle, ctypes.byref(created), *map(ctypes.byref, others))
        return created.value

    def has_ended(self, wait_ms: int = 0) -> bool:
        return _winapi.WaitForSingleObject(self.handle, wait_ms) == _winapi.WAIT_OBJECT_0

    def parent(self) -> Process | None:
        """Return the parent, or None if there is none or it denies access. Raises ProcessLookupError if it ended."""
        pid = self._basic_information().parent_pid
        try:
            parent = Process(pid) if pid else None
        except PermissionError:
            return None
        except OSError:
            raise ProcessLookupError(pid) from None
        if parent is not None and (parent.created_at > self.created_at or parent.has_ended()):
            raise ProcessLookupError(pid)
        return parent

    def command_line(self) -> str:
        """Return the command line, which is empty if the process does not show it."""
        try:
            readable = Process(self.pid, TO_READ_MEMORY)
            block = api.EnvironmentBlock()
            readable._read(self._basic_information().environment_block, block)
            parameters = api.ProcessParameters()
            readable._read(block.parameters, parameters)
            text = ctypes.create_string_buffer(parameters.command_line_bytes)
            readable._read(parameters.command_line, text)
        except OSError:
            return ""
        return text.raw.decode("utf-16-le", "replace")

    def _basic_information(self) -> api.ProcessBasicInformation:
        found = api.ProcessBasicInformation()
        api.NtQueryInformationProcess(self.handle, BASIC_INFORMATION, ctypes.byref(found), ctypes.sizeof(found), None)
        return found

    def _read(self, address: int, into: ctypes.Structure | ctypes.Array[ctypes.c_char]) -> None:
        api.ReadProcessMemory(self.handle, address, ctypes.byref(into), ctypes.sizeof(into), None)


def starter_watch(argument: str, launchers_max: int) -> Callable[[], bool]:
    """Return a check of whether the starter of this process, or a launcher, has ended (see `base/parent.py`)."""
    try:
        ancestors = _launchers_and_starter(argument, launchers_max)
    except ProcessLookupError:
        return lambda: True
    return lambda: any(ancestor.has_ended() for ancestor in ancestors)


def _launchers_and_starter(argument: str, launchers_max: int) -> list[Process]:
    """Return the ancestors of this process up to its starter. Raises ProcessLookupError if one of them has ended.

    An ancestor is a launcher if its command line contains `argument`, the flag that it has passed on to this process.
    """
    ancestors: list[Process] = []
    process = Process(os.getpid())
    while len(ancestors) <= launchers_max and (parent := process.parent()) is not None:
        ancestors.append(parent)
        if argument not in parent.command_line().replace('"', "").split():  # Some programs quote every argument.
            break
        process = parent
    return ancestors


def with_descendants(pid: int) -> list[Process]:
    """Return a process and its descendants, parents first, as far as they exist and may be controlled."""
    children = _children_by_parent()
    found: list[Process] = []
    with suppress(OSError):
        found.append(Process(pid, TO_CONTROL))
    for parent in found:  # The list grows meanwhile.
        for child_pid in children.pop(parent.pid, ()):
            with suppress(OSError):
                child = Process(child_pid, TO_CONTROL)
                if child._basic_information().parent_pid == parent.pid and child.created_at >= parent.created_at:
                    found.append(child)
    return found


def _children_by_parent() -> dict[int, list[int]]:
    children: dict[int, list[int]] = {}
    entry = api.ProcessEntry(size=ctypes.sizeof(api.ProcessEntry))
    snapshot = api.CreateToolhelp32Snapshot(SNAPSHOT_OF_PROCESSES, 0)
    try:
        has_entry = api.Process32First(snapshot, ctypes.byref(entry))
        while has_entry:
            children.setdefault(entry.parent_pid, []).append(entry.pid)
            has_entry = api.Process32Next(snapshot, ctypes.byref(entry))
    finally:
        _winapi.CloseHandle(snapshot)
    return children
