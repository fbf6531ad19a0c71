"""The calls that take or return a path, and the few paths that lead elsewhere for a traced program.

* The directory of the run has a random name, on which hash tables and the JVM's compiler would depend. The program
  knows it as `HOME_ALIAS`.
* Each life has its own named semaphores. Runs of one seed draw the same names, and a kill would leave them behind.
* /proc has the simulated ids of processes.
"""

import os
from functools import partial
from typing import Final

from odradek.sim.testing.traced.calls.table import Outcome, Word, handles
from odradek.sim.testing.traced.commands import HOME_ALIAS
from odradek.sim.testing.traced.seccomp import Condition
from odradek.sim.testing.traced.threads import Thread
from odradek.sim.testing.traced.x86_64 import ARGUMENTS

AT_FDCWD: Final = -100
PATH_BYTES_MAX: Final = 4096
ALIAS: Final = HOME_ALIAS.encode()
SEMAPHORES: Final = b"/dev/shm/sem."
PATH_ARGUMENTS: Final = {
    (0,): """stat lstat statfs access chdir truncate creat mkdir rmdir unlink mknod chmod chown lchown utime utimes
        getxattr lgetxattr setxattr lsetxattr listxattr llistxattr removexattr lremovexattr""",
    (1,): "statx faccessat faccessat2 mkdirat unlinkat mknodat fchmodat fchownat futimesat utimensat",
    (0, 1): "rename link symlink",
    (0, 2): "symlinkat",
    (1, 3): "renameat renameat2 linkat",
}
"""The calls that need nothing but their real paths, by the positions of those among the arguments."""
STAT_HAS_PATH: Final = Condition(3, (0, 0x100, 0x800, 0x900))
"""The flags of `newfstatat` without AT_EMPTY_PATH, with which libc examines a descriptor."""


def path_at(thread: Thread, address: int) -> bytes:
    return thread.memory.read(address, PATH_BYTES_MAX).partition(b"\0")[0] if address else b""


def with_folder_replaced(path: bytes, folder: bytes, replacement: bytes) -> bytes:
    return replacement + path[len(folder) :] if (path + b"/").startswith(folder + b"/") else path


def real_path(thread: Thread, path: bytes) -> bytes:
    """Return the path that the kernel must get for one that a program has used."""
    life = thread.life
    if path.startswith(SEMAPHORES):
        return b"%s/.%s.%s" % (life.home, life.name.encode(), os.path.basename(path))
    if path.startswith(b"/proc/"):
        real_ids = {b"%d" % other.id: b"%d" % other.tid for other in life.threads.values()}
        return b"/".join(real_ids.get(part, part) for part in path.split(b"/"))
    if path.startswith(ALIAS[1:]) and os.path.samefile(f"/proc/{thread.tid}/cwd", "/"):  # As `mkdir -p` walks.
        path = b"/" + path
    return with_folder_replaced(path, ALIAS, life.home)


def _call_with_real_paths(positions: tuple[int, ...], thread: Thread) -> Outcome:
    thread.count_file_call()
    paths = [path_at(thread, thread.registers[ARGUMENTS[position]]) for position in positions]
    real_paths = [real_path(thread, path) for path in paths]
    if real_paths == paths:
        return None
    arguments = [thread.registers[index] for index in ARGUMENTS]
    address = thread.tree.shared.scratch(b"\0".join(real_paths))
    for position, path in zip(positions, real_paths, strict=True):
        arguments[position] = address
        address += len(path) + 1
    return thread.call(thread.call_name, *arguments)


for _positions, _names in PATH_ARGUMENTS.items():
    handles(*_names.split())(partial(_call_with_real_paths, _positions))
handles("newfstatat", only_if=STAT_HAS_PATH)(partial(_call_with_real_paths, (1,)))


@handles("execve")
def execve(thread: Thread, address: Word) -> None:
    thread.count_file_call()
    path = path_at(thread, address)
    if (real := real_path(thread, path)) != path:
        thread.registers[ARGUMENTS[0]] = thread.tree.shared.scratch(real)
        thread.store_registers()


@handles("readlink")
def readlink(thread: Thread, address: Word, buffer: Word, capacity: int) -> int:
    return readlinkat(thread, AT_FDCWD, address, buffer, capacity)


@handles("readlinkat")
def readlinkat(thread: Thread, directory: int, address: Word, buffer: Word, capacity: int) -> int:
    size = thread.call("readlinkat", directory, real_path(thread, path_at(thread, address)), buffer, capacity)
    return size if size == capacity else _aliased(thread, buffer, size)  # A full buffer means that the path was cut.


@handles("getcwd")
def getcwd(thread: Thread, buffer: Word) -> int:
    return _aliased(thread, buffer, thread.call("getcwd"))


def _aliased(thread: Thread, buffer: int, size: int) -> int:
    """Put the alias into a path of `size` bytes that the kernel has returned, and return the new size. The alias is
    shorter than the directory of any run, so it fits."""
    thread.count_file_call()
    if size <= 0:
        return size
    path, terminator, _ = thread.memory.read(buffer, size).partition(b"\0")
    shown = with_folder_replaced(path, thread.life.home, ALIAS) + terminator
    thread.memory.write(buffer, shown.ljust(size, b"\0"))
    return len(shown)
