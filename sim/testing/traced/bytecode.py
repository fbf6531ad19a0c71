"""The cache of compiled Python modules, which all traced lives of all runs share.

A life that compiles a module uses other addresses than one that loads it, so a cache that lives fill would change the
runs that come later. Therefore no life writes to the cache. When a life opens the compiled file of a module, the
simulator first has an untraced interpreter compile that module if the cache lacks it.

Invariant: a life finds every module compiled, and to the same bytes, whatever the cache held before.
"""

import os
import posix
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from hashlib import blake2b
from typing import Final

from odradek.sim.testing.services.stage import PYTHON
from odradek.sim.testing.traced.building import user_cache
from odradek.sim.testing.traced.ptrace import read_file, traps

PREFIX: Final = "/world.home/.pycache"
"""The value of PYTHONPYCACHEPREFIX. It lies in the directory of the run, in case that a program compiles into it."""
COMPILED_PATH: Final = re.compile(re.escape(PREFIX.encode()) + rb"(/.+)\.[\w-]+?(?<!opt-[12])(?:\.opt-([12]))?\.pyc")
"""Where Python looks for a compiled module: the path of its source without `.py`, and the level of optimisation."""
CACHED_FILES_MAX: Final = 50_000
COMPILER: Final = r"""
import marshal, posix, sys
from _frozen_importlib_external import MAGIC_NUMBER

for request in sys.stdin.buffer:
    if not posix.fork():  # The result of marshal depends on what its process has compiled before.
        try:
            source, target, level = bytes.fromhex(request.decode()).split(b"\0")
            code = compile(open(source, "rb").read(), "", "exec", dont_inherit=True, optimize=int(level))
            unfinished = b"%s.%d" % (target, posix.getpid())
            with open(unfinished, "wb") as file:  # The flag 1 means that Python need not compare it with its source.
                file.write(MAGIC_NUMBER + (1).to_bytes(12, "little") + marshal.dumps(code))
            posix.rename(unfinished, target)
        finally:
            posix._exit(0)
    posix.wait()
    posix.write(1, b".")
"""
"""The program of the untraced interpreter. It works in every Python that knows PYTHONPYCACHEPREFIX."""


def compiled_file(path: bytes, pid: int, real_path: Callable[[bytes], bytes], home: bytes) -> bytes | None:
    """Return the file that the process `pid` gets when it opens `path`, or None if that is no compiled module.

    `real_path` finds the process's files. `home` holds the cache if the user's cannot be written. The result does not
    exist if the source has an error, which the process then finds itself. A program that embeds Python cannot compile
    for the simulator, and gets the usual file in `__pycache__`.
    """
    match = COMPILED_PATH.fullmatch(path)
    if match is None:
        return None
    level = match[2] or b"0"
    source = real_path(match[1] + b".py")
    with suppress(OSError):
        interpreter = posix.readlink(f"/proc/{pid}/exe")
        if PYTHON.fullmatch(os.path.basename(interpreter)):
            version = f"{interpreter} {posix.stat(interpreter).st_mtime_ns} {level!r}"
            digest = blake2b(os.fsencode(version) + read_file(os.fsdecode(source)), digest_size=16)
            target = os.path.join(_folder(home), digest.hexdigest().encode())
            if not os.path.exists(target):
                requests, responses = _compiler(interpreter, _folder(home))
                posix.write(requests, b"\0".join((source, target, level)).hex().encode() + b"\n")
                posix.read(responses, 1)
            return target
    return os.path.join(os.path.dirname(source), b"__pycache__", os.path.basename(path))


@cache
def _folder(home: bytes) -> bytes:
    folder = os.fsencode(user_cache() / "bytecode")
    with suppress(OSError):
        os.makedirs(folder, exist_ok=True)
    if not os.access(folder, os.W_OK):
        folder = os.path.join(os.path.dirname(home), b"bytecode")  # The runs of one search share this directory.
        os.makedirs(folder, exist_ok=True)
    return folder


@cache
def _compiler(interpreter: str, folder: bytes) -> tuple[int, int]:
    """Start `COMPILER`, and return the pipes to it and from it. It ends with the run, which closes them."""
    _remove_oldest(folder)
    its_input, requests = posix.pipe()
    responses, its_output = posix.pipe()
    traps().end_traps()
    posix.posix_spawn(
        interpreter,
        [interpreter, "-S", "-W", "ignore", "-c", COMPILER],
        {"PYTHONHASHSEED": "0", "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", "")},
        file_actions=[
            (posix.POSIX_SPAWN_DUP2, its_input, 0),
            (posix.POSIX_SPAWN_DUP2, its_output, 1),
            (posix.POSIX_SPAWN_OPEN, 2, os.devnull, os.O_WRONLY, 0),
        ],
    )
    posix.close(its_input)
    posix.close(its_output)
    return requests, responses


def _remove_oldest(folder: bytes) -> None:
    """Halve a cache that has more than `CACHED_FILES_MAX` files."""
    entries = list(os.scandir(folder))
    if len(entries) > CACHED_FILES_MAX:
        with suppress(FileNotFoundError):  # Another run is doing the same.
            for entry in sorted(entries, key=lambda entry: entry.stat().st_mtime)[: len(entries) // 2]:
                os.unlink(entry)
