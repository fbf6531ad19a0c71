"""This module declares the functions and structures of Windows for which Python has no wrapper.

They have the names of Microsoft's documentation. A function raises OSError if it fails, unless its comment says
otherwise.
"""

import ctypes
import sys
from ctypes import c_char_p, c_int, c_long, c_short, c_size_t, c_uint64, c_ushort, c_void_p
from ctypes.wintypes import BOOL, DWORD, HANDLE, LPCWSTR, MAX_PATH, WCHAR
from typing import Any

assert sys.platform == "win32"

INVALID_HANDLE = HANDLE(-1).value

_kernel = ctypes.WinDLL("kernel32", use_last_error=True)
_native = ctypes.WinDLL("ntdll")
_winsock = ctypes.WinDLL("ws2_32", use_last_error=True)


def _declared(function: Any, result: Any, failure: int | None, *arguments: Any) -> Any:
    """Give a function its types, and let it raise the thread's last error if it returns `failure`."""

    def check(returned: int | None, *_: object) -> int | None:
        if returned == failure:
            raise ctypes.WinError(ctypes.get_last_error())
        return returned

    function.restype = result
    function.argtypes = arguments
    function.errcheck = check
    return function


def _declared_native(function: Any, *arguments: Any) -> Any:
    """Like `_declared`, for a function that returns an NTSTATUS."""

    def check(status: int, *_: object) -> int:
        if status < 0:
            raise ctypes.WinError(_native.RtlNtStatusToDosError(status))
        return status

    function.restype = c_long
    function.argtypes = arguments
    function.errcheck = check
    return function


CreateFile = _declared(
    _kernel.CreateFileW, HANDLE, INVALID_HANDLE, LPCWSTR, DWORD, DWORD, c_void_p, DWORD, DWORD, HANDLE
)
ReOpenFile = _declared(_kernel.ReOpenFile, HANDLE, INVALID_HANDLE, HANDLE, DWORD, DWORD, DWORD)
ReadFile = _declared(_kernel.ReadFile, BOOL, 0, HANDLE, c_void_p, DWORD, c_void_p, c_void_p)
WriteFile = _declared(_kernel.WriteFile, BOOL, 0, HANDLE, c_char_p, DWORD, c_void_p, c_void_p)
FlushFileBuffers = _declared(_kernel.FlushFileBuffers, BOOL, 0, HANDLE)
SetFileInformationByHandle = _declared(_kernel.SetFileInformationByHandle, BOOL, 0, HANDLE, c_int, c_void_p, DWORD)
LockFileEx = _declared(_kernel.LockFileEx, BOOL, 0, HANDLE, DWORD, DWORD, DWORD, DWORD, c_void_p)

CreateToolhelp32Snapshot = _declared(_kernel.CreateToolhelp32Snapshot, HANDLE, INVALID_HANDLE, DWORD, DWORD)
Process32First = _declared(_kernel.Process32FirstW, BOOL, None, HANDLE, c_void_p)
Process32Next = _declared(_kernel.Process32NextW, BOOL, None, HANDLE, c_void_p)
"""These two functions return 0 at the end of a snapshot, and raise nothing."""
GetProcessTimes = _declared(_kernel.GetProcessTimes, BOOL, 0, HANDLE, c_void_p, c_void_p, c_void_p, c_void_p)
ReadProcessMemory = _declared(_kernel.ReadProcessMemory, BOOL, 0, HANDLE, c_void_p, c_void_p, c_size_t, c_void_p)
SetPriorityClass = _declared(_kernel.SetPriorityClass, BOOL, 0, HANDLE, DWORD)

NtQueryInformationProcess = _declared_native(
    _native.NtQueryInformationProcess, HANDLE, c_int, c_void_p, DWORD, c_void_p
)
NtQuerySystemInformation = _declared_native(_native.NtQuerySystemInformation, c_int, c_void_p, DWORD, c_void_p)
NtSuspendProcess = _declared_native(_native.NtSuspendProcess, HANDLE)
NtResumeProcess = _declared_native(_native.NtResumeProcess, HANDLE)

WSAPoll = _declared(_winsock.WSAPoll, c_int, -1, c_void_p, DWORD, c_int)
send = _declared(_winsock.send, c_int, -1, c_size_t, c_char_p, c_int, c_int)


class Overlapped(ctypes.Structure):
    """The position of a read, a write or a lock in its file."""

    _fields_ = (("status", c_size_t), ("transferred", c_size_t), ("position", c_uint64), ("event", HANDLE))


class PollDescriptor(ctypes.Structure):
    """WSAPOLLFD: a socket, the events that it waits for, and those that have occurred."""

    _fields_ = (("socket", c_size_t), ("wanted", c_short), ("occurred", c_short))


class TimeOfDay(ctypes.Structure):
    """SYSTEM_TIMEOFDAY_INFORMATION. Setting the clock moves `boot_time` and `boot_time_bias` by the same amount."""

    _fields_ = (
        ("boot_time", ctypes.c_int64),
        ("unused", c_uint64 * 3),
        ("boot_time_bias", ctypes.c_int64),
        ("sleep_time_bias", c_uint64),
    )


class ProcessEntry(ctypes.Structure):
    """PROCESSENTRY32W: one process of a snapshot."""

    _fields_ = (
        ("size", DWORD),
        ("usage", DWORD),
        ("pid", DWORD),
        ("heap", c_size_t),
        ("module", DWORD),
        ("threads", DWORD),
        ("parent_pid", DWORD),
        ("priority", c_long),
        ("flags", DWORD),
        ("executable", WCHAR * MAX_PATH),
    )


class ProcessBasicInformation(ctypes.Structure):
    """PROCESS_BASIC_INFORMATION. `environment_block` is an address in the memory of that process."""

    _fields_ = (
        ("exit_status", c_size_t),
        ("environment_block", c_size_t),
        ("unused", c_size_t * 3),
        ("parent_pid", c_size_t),
    )


class EnvironmentBlock(ctypes.Structure):
    """The start of a PEB. `parameters` is the address of the `ProcessParameters`."""

    _fields_ = (("unused", c_size_t * 4), ("parameters", c_size_t))


class ProcessParameters(ctypes.Structure):
    """The start of RTL_USER_PROCESS_PARAMETERS. `command_line` is the address of a text in UTF-16."""

    _fields_ = (
        ("unused_flags", DWORD * 4),
        ("unused", c_size_t * 12),
        ("command_line_bytes", c_ushort),
        ("command_line", c_size_t),
    )
