"""The build of the C parts of tracing: the launcher (`launch.c`), the clock library (`vdso.c`), and `traps.c`.

An installation builds them into a folder of this package whose name has a checksum of the sources, so no stale build is
used. A checkout or a pure wheel builds them into the user's cache when they are first needed.

`setup.py` runs this file without the package, so it imports only the standard library.
"""

import os
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

SOURCES: Final = Path(__file__).parent
C_STANDARD: Final = "-std=gnu2x"
"""C23, by the name that Debian 12's GCC 12 knows too. That compiler lacks `nullptr`, `constexpr` and `bool`."""
LAUNCHER: Final = "launch"
CLOCK_LIBRARY: Final = "vdso"
TRAPS_LIBRARY: Final = "traps"
SHARED_ADDRESS: Final = 0x6F00_0000_0000
"""Where a traced program has the memory that it shares with the simulator. The kernel maps its loader above that, so it
must have addresses of at least 47 bits."""
CLOCK_OFFSET: Final = 0x8000
"""The position of the clock in the shared memory."""
LIBRARY_FLAGS: Final = (
    f"-DCLOCK_ADDRESS={SHARED_ADDRESS + CLOCK_OFFSET}L",
    "-shared",
    "-fPIC",
    "-nostdlib",
    "-fno-stack-protector",
    "-Wl,-T,vdso.lds,--hash-style=both,--build-id=none,-soname=linux-vdso.so.1",
)


class Target(NamedTuple):
    """The `C_DEFINITIONS` and the `VDSO_VERSION` of the processor for which the parts are built."""

    definitions: tuple[str, ...]
    vdso_version: str


def folder_name(target: Target) -> str:
    """Return the name of the folder for a build of the present sources."""
    sources = b"".join((SOURCES / name).read_bytes() for name in ("launch.c", "traps.c", "vdso.c", "vdso.lds"))
    return f"compiled_{crc32(sources + repr((LIBRARY_FLAGS, *target)).encode()):08x}"


def build(parent: Path, target: Target) -> Path:
    """Build the parts in a folder of `parent`, unless they are there, and return that folder. Several processes may do
    so at once. Raises OSError."""
    folder = parent.absolute() / folder_name(target)
    if folder.is_dir():
        return folder
    compiler = shlex.split(os.environ.get("CC") or "cc")
    if not shutil.which(compiler[0]):
        raise OSError(f"there is no C compiler {compiler[0]} (`apt install gcc libc6-dev`)")
    parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as work:
        unfinished = Path(work, "unfinished")
        unfinished.mkdir()
        versions = Path(work, "versions")
        versions.write_text(f"{target.vdso_version} {{ global: __*; local: *; }};")
        library_flags = (*LIBRARY_FLAGS, *target.definitions, "-Xlinker", f"--version-script={versions}")
        for name, flags in ((LAUNCHER, ()), (CLOCK_LIBRARY, library_flags), (TRAPS_LIBRARY, ("-shared", "-fPIC"))):
            command = [*compiler, C_STANDARD, "-O2", "-s", *flags, "-o", str(unfinished / name), f"{name}.c"]
            done = subprocess.run(command, cwd=SOURCES, stderr=subprocess.PIPE, check=False)
            if done.returncode:
                raise OSError(f"{compiler[0]} could not compile {name}.c: {os.fsdecode(done.stderr)[-500:].strip()}")
        try:
            unfinished.rename(folder)
        except OSError:
            if not folder.is_dir():
                raise
    return folder


def find_or_build(target: Target) -> Path:
    """Return the folder with the parts: that of the installation, or else one in the user's cache. Raises OSError."""
    installed = SOURCES / folder_name(target)
    if os.access(installed / LAUNCHER, os.X_OK):
        return installed
    return build(user_cache(), target)


def user_cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "odradek").absolute()
