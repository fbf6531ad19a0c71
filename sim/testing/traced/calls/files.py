"""The calls that open, close, configure and lock files.

A service sees the files of its instance (overlay.py), except those that describe the machine (machine.py).
"""

import fcntl
import os
import re
import stat
from collections.abc import Callable
from errno import EACCES, EAGAIN, EEXIST, EISDIR, ENODEV, ENOENT, ENXIO
from functools import partial
from termios import FIONBIO, FIONREAD
from typing import Final

from odradek.core.types import MS
from odradek.sim.testing.network.scheduler import scheduler
from odradek.sim.testing.traced.bytecode import compiled_file
from odradek.sim.testing.traced.calls.attributes import own_descriptor
from odradek.sim.testing.traced.calls.directories import record_creation
from odradek.sim.testing.traced.calls.machine import HIDDEN_FILES, machine_file
from odradek.sim.testing.traced.calls.paths import AT_FDCWD, Location, locate, path_at, real_path
from odradek.sim.testing.traced.calls.table import Outcome, Word, handles
from odradek.sim.testing.traced.channels import Socket
from odradek.sim.testing.traced.interfaces import IFREQ, IOCTLS, SIOCGIFADDR, SIOCGIFCONF
from odradek.sim.testing.traced.memory import MFD_CLOEXEC, NOW
from odradek.sim.testing.traced.overlay import ALIAS, KERNEL_FILES, identity_of, is_within, status_of
from odradek.sim.testing.traced.seccomp import Condition
from odradek.sim.testing.traced.threads import ERESTARTSYS, Kind, Thread, Waiting

STANDARD_OUTPUTS: Final = re.compile(rb"/dev/std(out|err)|/(dev|proc/self|proc/1)/fd/[12]")
"""In a container, the output of the process 1 is that of the service."""
SHARED_FILE_ADVICE: Final = "All seeds share it: keep it in world.home, or spawn the service with private_files=True"
WRITING_FLAGS: Final = os.O_ACCMODE | os.O_CREAT | os.O_TRUNC
LOCKS_WITHOUT_WAITING: Final = {7: 6, 38: 37}
"""F_SETLK for F_SETLKW, and F_OFD_SETLK for F_OFD_SETLKW."""
LOCK_OWNER_OFFSET: Final = 24
LOCK_RETRY_NS: Final = 10 * MS
"""A thread that waits for a file lock tries it at this interval, because another life may hold it."""


@handles("open")
def open_file(thread: Thread, address: Word, flags: int, mode: int) -> Outcome:
    return openat(thread, AT_FDCWD, address, flags, mode)


@handles("creat")
def creat(thread: Thread, address: Word, mode: int) -> Outcome:
    return openat(thread, AT_FDCWD, address, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, mode)


@handles("openat")
def openat(thread: Thread, directory: int, address: Word, flags: int, mode: int) -> Outcome:
    thread.count_file_call()
    life = thread.life
    path = path_at(thread, address)
    life.log(thread, os.fsdecode(path))
    if (text := machine_file(thread, path)) is not None:
        descriptor = thread.call("memfd_create", b"machine", MFD_CLOEXEC)
        thread.call("pwrite64", descriptor, text.encode(), len(text.encode()), 0)
        return descriptor
    if HIDDEN_FILES.match(path):
        return -ENOENT
    if not flags & WRITING_FLAGS and (
        compiled := compiled_file(path, thread.tid, partial(real_path, thread), life.home)
    ):
        return thread.call("openat", directory, compiled, flags, mode)

    was_direct = flags & os.O_DIRECT  # Some file systems refuse it, and a program would then act otherwise.
    flags &= ~os.O_DIRECT
    is_exclusive = flags & os.O_CREAT and flags & os.O_EXCL
    follows = not flags & os.O_CREAT if path.endswith(b"/") else not (flags & os.O_NOFOLLOW or is_exclusive)
    location = locate(thread, directory, path, follows)
    if flags & os.O_CREAT and location.suffix == b"/":
        return -EISDIR
    if STANDARD_OUTPUTS.fullmatch(location.path):  # All services share one file for their output.
        output = location.path.replace(b"/proc/1/", b"/proc/self/")
        return thread.call("openat", directory, output, flags & ~os.O_TRUNC | os.O_APPEND, mode)
    real = life.overlay.real(location.path)
    if not KERNEL_FILES.match(location.path) and not flags & os.O_PATH:
        status = status_of(real)
        if status and is_exclusive:
            return -EEXIST
        if status and stat.S_ISFIFO(status.st_mode) and not flags & (os.O_NONBLOCK | os.O_RDWR):
            return _open_named_pipe(thread, status.st_ino, directory, real, flags)
        if flags & WRITING_FLAGS:
            if not status or stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode):
                return _open_for_writing(thread, location, status, flags, mode)
        elif authorities := life.network.authority.substitute(_named_like(thread, directory, path, real)):
            real = os.fsencode(authorities)
    real += location.suffix
    return None if real == path and not was_direct else thread.call("openat", directory, real, flags, mode)


def _named_like(thread: Thread, directory: int, path: bytes, real: bytes) -> str:
    """Return a real path of a file with the name that the program has used, which may be that of a symbolic link."""
    if os.path.basename(path) != os.path.basename(real):
        real = thread.life.overlay.real(locate(thread, directory, path, follows=False).path)
    return os.fsdecode(real)


def _open_for_writing(thread: Thread, location: Location, status: os.stat_result | None, flags: int, mode: int) -> int:
    """`status` is that of the file before the call, if there is one."""
    life = thread.life
    overlay = life.overlay
    if not overlay.is_private and flags & os.O_ACCMODE and not is_within(location.path, ALIAS):
        life.network.escapes.warn_once(f"writes the file {os.fsdecode(location.path)}", SHARED_FILE_ADVICE, str(thread))
    will_be_emptied = flags & os.O_TRUNC and status and status.st_mode & stat.S_IWUSR and not location.suffix
    real = overlay.own(location.path, with_content=not will_be_emptied)
    descriptor = thread.call("openat", AT_FDCWD, real + location.suffix, flags, mode)
    if descriptor < 0:
        return descriptor
    if status is None:
        record_creation(thread, real)
    elif stat.S_ISREG(status.st_mode) and (opened := status_of(real)):
        overlay.times.entry(opened, real).writer = life.simulated.machine  # It may write through `mmap`.
        if flags & os.O_TRUNC:
            thread.record_write(identity_of(opened))
    return descriptor


def _open_named_pipe(thread: Thread, inode: int, directory: int, path: bytes, flags: int) -> Waiting:
    """A writer waits until the pipe has a reader. A reader goes on at once, and waits for a writer when it reads."""
    while (descriptor := thread.call("openat", directory, path, flags | os.O_NONBLOCK)) == -ENXIO:
        if thread.is_interrupted():
            return -ERESTARTSYS
        yield thread.clock[NOW] + LOCK_RETRY_NS, (inode,)
    thread.call("fcntl", descriptor, fcntl.F_SETFL, flags)
    thread.life.file_changed(inode)
    return descriptor


@handles("close")
def close(thread: Thread, descriptor: int) -> Outcome:
    file = thread.file(descriptor)
    thread.process.files.pop(descriptor, None)
    if file.kind is Kind.PLAIN:
        thread.count_file_call()
    else:
        thread.life.file_changed(file.key)
    if file.channel is None:
        return None
    result = thread.call(thread.call_name)
    thread.life.channels.remove_closed()
    return result


@handles("dup2", "dup3")
def dup2(thread: Thread, source: int, replaced: int) -> Outcome:
    return close(thread, replaced)


@handles("close_range")
def close_range(thread: Thread) -> int:
    result = thread.call("close_range")
    thread.life.files_closed(thread.process)
    return result


@handles("ioctl", only_if=Condition(1, (FIONBIO, FIONREAD, *IOCTLS)))
def ioctl(thread: Thread, descriptor: int, request: int, address: Word) -> Outcome:
    channel = thread.file(descriptor).channel
    if request == FIONBIO:
        _forget_blocking_mode(thread, descriptor)
    elif request in IOCTLS:
        return _describe_interfaces(thread, request, address)
    elif type(channel) is Socket:
        thread.memory.pack("i", address, len(channel.messages[0].data) if channel.messages else 0)
        return 0
    return None


def _describe_interfaces(thread: Thread, request: int, address: int) -> int:
    memory = thread.memory
    if request == SIOCGIFCONF:
        capacity, buffer = memory.unpack("I4xq", address)
        listed = thread.life.interfaces[: capacity // IFREQ.size if buffer else None]
        memory.write(buffer, b"".join(interface.ioctl_result(SIOCGIFADDR) for interface in listed))
        memory.pack("I", address, len(listed) * IFREQ.size)
        return 0
    name, _ = memory.unpack(IFREQ.format, address)
    for interface in thread.life.interfaces:
        if name.startswith(interface.name + b"\0"):
            memory.write(address, interface.ioctl_result(request))
            return 0
    return -ENODEV


@handles("fcntl", only_if=Condition(1, (fcntl.F_SETFL, fcntl.F_SETOWN, fcntl.F_GETLK, *LOCKS_WITHOUT_WAITING)))
def control(thread: Thread, descriptor: int, command: int, value: Word) -> Outcome:
    if command == fcntl.F_SETOWN:  # The kernel would send SIGIO without the simulator's knowledge.
        return 0
    if command == fcntl.F_GETLK:
        if (result := thread.call("fcntl")) == 0 and thread.memory.unpack("h", value) != (fcntl.F_UNLCK,):
            thread.show_simulated_id(value + LOCK_OWNER_OFFSET)
        return result
    if command == fcntl.F_SETFL:
        _forget_blocking_mode(thread, descriptor)
        return thread.call("fcntl", descriptor, command, value & ~os.O_DIRECT) if value & os.O_DIRECT else None
    return _lock(thread, lambda: thread.call("fcntl", descriptor, LOCKS_WITHOUT_WAITING[command]))


def _forget_blocking_mode(thread: Thread, descriptor: int) -> None:
    """The mode belongs to the open file, for which other descriptors and processes may exist."""
    inode = thread.file(descriptor).inode
    for process in thread.life.processes():
        for file in process.files.values():
            if file.inode == inode:
                file.is_blocking = None


@handles("flock")
def flock(thread: Thread, descriptor: int, operation: int) -> Outcome:
    own_descriptor(thread, descriptor)  # A lock on a user's file would exclude other instances and other runs.
    attempt = partial(thread.call, "flock", descriptor, operation | fcntl.LOCK_NB)
    return attempt() if operation & fcntl.LOCK_NB else _lock(thread, attempt)


def _lock(thread: Thread, attempt: Callable[[], int]) -> Waiting:
    while (result := attempt()) in (-EAGAIN, -EACCES):
        if thread.is_interrupted():
            return -ERESTARTSYS
        yield thread.clock[NOW] + LOCK_RETRY_NS, ()
    return result


@handles("inotify_add_watch")
def inotify_add_watch(thread: Thread) -> int:
    """Return a watch that never reports a change. Changes by other programs of the real machine would not repeat."""
    return scheduler().number()
