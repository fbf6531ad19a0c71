"""Runs a shell script on Linux on Arm64, in a guest that QEMU emulates. Each script gets a guest of its own.

The guest has one processor and no network device. Its second disk, /mnt, has the installed Odradek, the folder
`programs/`, and the files that the test adds. The guest is some thirty times slower than the host, so the host compiles
all that it can. The guest's clock counts instructions while it computes, so its timeouts do not expire because the
emulation is slow or the host is busy.

The script runs as in a container of Docker: without privileges, and without the system calls that Docker refuses.
"""

import re
import shlex
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import odradek.core
from odradek.sim.testing.traced.processors import aarch64
from tests.long.arm64 import system
from tests.long.arm64.system import HERE, ROOT
from tests.sim.testing.traced.confined import LIKE_DOCKER, confined
from tests.support.peers import cached, need, run

PROGRAMS = HERE / "programs"
COMPILER = "aarch64-linux-gnu-gcc"
PACKAGES = ("core", "io", "sim", "specs")
RUN_S_MAX = 5400
"""This limit only ends a guest that hangs. It suffices for one that gets a quarter of a core."""
QEMU = """qemu-system-aarch64 -machine virt -cpu neoverse-n1 -m 3G -icount shift=0
    -nodefaults -nic none -display none -serial file:console -no-reboot -initrd initramfs"""
KERNEL_OPTIONS = "console=ttyAMA0 quiet panic=-1 mitigations=off cryptomgr.notests init_on_alloc=0"
AS_USER = "env HOME=/tmp setpriv --reuid=nobody --regid=nogroup --clear-groups"


class Guest:
    """A guest that has not booted yet."""

    def __init__(self, home: Path) -> None:
        need("qemu-system-aarch64", COMPILER, "mke2fs", "cpio")
        self._home = home
        self.work = home / "work"
        """The directory that becomes /mnt, in which the script starts. The guest changes only a copy."""
        shutil.copytree(PROGRAMS, self.work)
        _install_odradek(self.work / "installed")

    def compile(self, name: str, source: str) -> None:
        """Add a program in C to /mnt."""
        command = [COMPILER, "-O1", "-pthread", "-xc", "-o", self.work / name, "-"]
        subprocess.run(command, input=source, text=True, timeout=system.BUILD_S, check=True)

    def run(self, script: str, exit_code: int = 0, kernel: str = system.NEW_KERNEL) -> str:
        """Boot the guest, check the exit code of the script, and return its output and its errors."""
        words = confined(LIKE_DOCKER, "bash", "-ec", script, python="python3", call_names=aarch64.CALL_NAMES)
        (self.work / "check").write_text(f"{AS_USER} {shlex.join(words)}")
        run(["chmod", "-R", "a+rwX", self.work], system.BUILD_S)
        system.write_disk(self.work, self._home / "disk")
        system.write_initramfs(kernel, self._home / "initramfs")
        command = [*QEMU.split(), "-kernel", system.kernel(kernel), "-append", KERNEL_OPTIONS]
        for name, disk in (("work", "disk"), ("root", system.root_disk())):  # The last one becomes /dev/vda.
            command += ["-drive", f"if=none,id={name},format=raw,snapshot=on,file={disk}"]
            command += ["-device", f"virtio-blk-device,drive={name}"]
        (self._home / "console").touch()
        try:
            subprocess.run(command, cwd=self._home, stdin=subprocess.DEVNULL, timeout=RUN_S_MAX, check=True)
        finally:
            console = (self._home / "console").read_text("utf-8", "replace")
            print(console)
        assert re.findall(r"the check has exited with (\d+)", console) == [str(exit_code)]
        return console


def on_host(directory: Path, *arguments: str | Path) -> str:
    """Run the host's Python with these arguments, and return its output."""
    return subprocess.check_output([sys.executable, *arguments], cwd=directory, text=True, timeout=RUN_S_MAX)


def _install_odradek(target: Path) -> None:
    """Copy the package under test, with its compiled parts for Arm64 in place of those for the host."""
    tested = Path(odradek.core.__file__).parents[1]
    system.write_bytecode(*(tested / name for name in PACKAGES))
    host_builds = shutil.ignore_patterns("compiled_????????")  # Each has a digest of its source in its name.
    for name in PACKAGES:
        shutil.copytree(tested / name, target / "odradek" / name, ignore=host_builds)
    shutil.copytree(_compiled_parts(), target, dirs_exist_ok=True)
    (target / "odradek.dist-info").mkdir()
    (target / "odradek.dist-info/METADATA").write_text(f"Name: odradek\nVersion: {version('odradek')}\n")


def _compiled_parts() -> Path:
    """Return the record kernel and the C parts of tracing, as `setup.py` builds them with a cross compiler."""
    headers = system.python() / f"include/python{system.PYTHON_VERSION}"
    suffix = f".{sys.implementation.cache_tag}-aarch64-linux-gnu.so"
    variables = (
        f"CC={COMPILER}",
        f"LDSHARED={COMPILER} -shared",
        f"CFLAGS=-I{headers}",
        f"SETUPTOOLS_EXT_SUFFIX={suffix}",
        "_PYTHON_HOST_PLATFORM=linux-aarch64",
        "ODRADEK_BUILD=kernel",
    )

    def build(into: Path) -> None:
        command = [sys.executable, "-P", "setup.py", "build_ext", f"--build-lib={into}/lib", f"--build-temp={into}/tmp"]
        run(["env", "-C", ROOT, *variables, *command], system.BUILD_S)

    tracing = ("launch.c", "traps.c", "vdso.c", "vdso.lds", "building.py", "processors/aarch64.py")
    sources = ["setup.py", "core/records/fields.py", "core/records/fields.pxd"]
    sources += [f"sim/testing/traced/{name}" for name in tracing]
    return cached(f"arm64-parts-{system.PYTHON_VERSION}", [ROOT / source for source in sources], build) / "lib"
