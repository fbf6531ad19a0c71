"""The loop of a fork server, and the steps that make a fork like a process that its starter has started plainly.

Invariant: the server receives only descriptors, and each fork reads its own arguments and environment. So a process
finds nothing in its memory that was meant for another.
"""

import ctypes
import gc
import os
import pickle
import socket
import struct
import sys
import time
from contextlib import suppress
from random import Random

from odradek.io.base.forking.messages import PROCESS_ID, Descriptors, Request

IDLE_S_MAX = 120.0
"""After so long without a request, the server ends and frees its memory. The next request starts another one."""

POLL_S = 0.5
"""The time between two checks of the starter."""

ADOPTION_POLL_S = 0.0005
"""The time between two checks whether the starter has adopted a fork."""

CREDENTIALS = struct.Struct("iII")
"""The kernel's `struct ucred`: the ids of a process, its user and its group."""

PR_SET_MM = 35
PR_SET_MM_MAP = 14

_shown_by_proc: list[object] = []
"""The memory from which the kernel reads this process's command line and environment."""


def serve() -> None:
    """Fork a process for each request on standard input, which is a socket that the starter has created.

    This function returns only in such a process, with its arguments in `sys.argv`. The server exits when it is no
    longer needed, and at once if it has threads: a fork would get their locks without them.
    """
    if len(os.listdir("/proc/self/task")) > 1:
        sys.exit("a fork server must have only one thread")
    os.chdir("/")  # The starter's directory may be on a volume that is to be unmounted.
    generators = [found for found in gc.get_objects() if type(found) is Random]
    gc.freeze()  # A collection in a fork would copy the pages of these objects.
    with socket.socket(fileno=os.dup(0)) as requests:
        requests.settimeout(POLL_S)
        starter, _, _ = CREDENTIALS.unpack(requests.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size))
        while True:
            descriptors = _next_request(requests, starter)
            if not (intermediate := os.fork()):
                break
            for descriptor in descriptors:
                os.close(descriptor)
            with suppress(ChildProcessError):  # The starter may have passed on that SIGCHLD is ignored.
                os.waitpid(intermediate, 0)
    with socket.socket(fileno=descriptors.channel) as channel:
        channel.settimeout(None)  # Blocking.
        with channel.makefile("rb") as stream:
            _take_over(pickle.load(stream), descriptors)
        _fork_for_adoption(channel)
    for generator in generators:  # Otherwise all forks would draw the same numbers.
        generator.seed()


def _next_request(requests: socket.socket, starter: int) -> Descriptors:
    """Wait for a request. Exit instead if none comes, or if the starter has ended or has given up its user's rights."""
    deadline = time.monotonic() + IDLE_S_MAX
    while True:
        try:
            message, descriptors, _, _ = socket.recv_fds(requests, 1, len(Descriptors._fields))
        except TimeoutError:
            if os.getppid() != starter or time.monotonic() > deadline:
                os._exit(0)
        else:
            if not message or _has_other_user(starter):
                os._exit(0)
            return Descriptors(*descriptors)


def _has_other_user(starter: int) -> bool:
    """Whether the starter now has another user than this server. The result is False for a starter that has ended, so
    that its last request is still served."""
    try:
        return os.stat(f"/proc/{starter}").st_uid != os.geteuid()
    except FileNotFoundError:
        return os.getppid() == starter  # With `hidepid`, /proc does not show the processes of other users.


def _take_over(request: Request, descriptors: Descriptors) -> None:
    """Give this process the streams, the directory, the umask, the environment and the arguments of a request."""
    for number, stream in enumerate((descriptors.stdin, descriptors.stdout, descriptors.stderr)):
        os.dup2(stream, number)
        os.close(stream)
    os.fchdir(descriptors.directory)
    os.close(descriptors.directory)
    os.umask(request.umask)
    for name in os.environb.keys() - request.environment.keys():
        del os.environb[name]
    os.environb.update(request.environment)
    sys.argv[1:] = map(os.fsdecode, request.arguments)
    _show_in_proc(request)


def _fork_for_adoption(channel: socket.socket) -> None:
    """Fork once more, and end this process when the starter is ready to adopt the fork. Only the fork returns.

    The kernel gives an orphan to its nearest ancestor that is a subreaper, and the starter is one for this moment.

    If the starter has ended meanwhile, the fork runs all the same, because its node removes the temporary directory
    that the starter has left.
    """
    intermediate = os.getpid()
    if child := os.fork():
        with suppress(OSError):
            channel.sendall(PROCESS_ID.pack(child))
            channel.recv(1)
        os._exit(0)
    while os.getppid() == intermediate:
        time.sleep(ADOPTION_POLL_S)
    os.setsid()
    with suppress(OSError):
        channel.sendall(PROCESS_ID.pack(os.getppid()))
        channel.recv(1)  # The starter closes the channel, or else kills this process.


class _MemoryMap(ctypes.Structure):
    """The kernel's `struct prctl_mm_map`."""

    _fields_ = (
        *((name, ctypes.c_uint64) for name in ("start_code", "end_code", "start_data", "end_data", "start_brk")),
        *((name, ctypes.c_uint64) for name in ("brk", "start_stack", "arg_start", "arg_end", "env_start", "env_end")),
        ("auxv", ctypes.c_void_p),
        ("auxv_size", ctypes.c_uint32),
        ("exe_fd", ctypes.c_int32),
    )


STAT_FIELDS = {"start_code": 26, "end_code": 27, "start_stack": 28, "start_data": 45, "end_data": 46, "start_brk": 47}
"""The numbers that proc_pid_stat(5) gives to the addresses that are to stay as they are."""


def _show_in_proc(request: Request) -> None:
    """Let `ps` and /proc show the command line and the environment of a request instead of the server's
    (PR_SET_MM_MAP(2const)). A kernel that refuses this changes nothing."""
    title = b"".join(word + b"\0" for word in request.title)
    environment = b"".join(b"%b=%b\0" % variable for variable in request.environment.items())
    text = ctypes.create_string_buffer(title + environment)
    _shown_by_proc.append(text)
    with open("/proc/self/stat", "rb") as file:
        from_third_field = file.read().rpartition(b")")[2].split()
    memory_map = _MemoryMap(exe_fd=-1, **{name: int(from_third_field[at - 3]) for name, at in STAT_FIELDS.items()})
    memory_map.arg_start = ctypes.addressof(text)
    memory_map.arg_end = memory_map.env_start = memory_map.arg_start + len(title)
    memory_map.env_end = memory_map.env_start + len(environment)
    libc = ctypes.CDLL(None)
    libc.sbrk.restype = ctypes.c_void_p
    libc.prctl.argtypes = ctypes.c_int, ctypes.c_ulong, ctypes.c_void_p, ctypes.c_ulong, ctypes.c_ulong
    memory_map.brk = libc.sbrk(ctypes.c_long(0))
    libc.prctl(PR_SET_MM, PR_SET_MM_MAP, ctypes.addressof(memory_map), ctypes.sizeof(memory_map), 0)
