"""This module makes an ext4 volume whose reads take a chosen time, like those of a disk in the cloud.

The volume is a loop device on one file, which a child process serves from memory through FUSE (linux/fuse.h, protocol
7.31). Reads overlap, and writes are not delayed. It needs root, and the caller must be in a private mount namespace.
"""

import ctypes
import errno
import mmap
import os
import signal
import stat
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from multiprocessing.sharedctypes import RawValue
from pathlib import Path
from threading import Thread

from tests.long.filesystems.volume import run

GETATTR, OPEN, READ, WRITE, STATFS, INIT = 3, 14, 15, 16, 17, 26
ASYNC_READ, BIG_WRITES, ASYNC_DIO, MAX_PAGES = 1, 1 << 5, 1 << 15, 1 << 22
DIRECT_IO = 1
REQUEST = struct.Struct("=4xIQ")
RANGE = struct.Struct("=48xQI20x")
"""The start of a request to read or write, with its position and size."""
RESPONSE = struct.Struct("=IiQ")
TRANSFER_BYTES_MAX = 1 << 20
THREADS = 32


class SlowVolume:
    """A volume at `path`. `read_s.value` is the delay of each read of its device, and `reads.value` counts them."""

    def __init__(self, path: Path, size: int) -> None:
        self.path = path
        self.read_s = RawValue("d", 0)
        self.reads = RawValue("q", 0)
        self._image = mmap.mmap(-1, size)

    def serve(self, fuse: int) -> None:
        """Respond to the kernel's requests until the image is unmounted."""
        request = memoryview(bytearray(TRANSFER_BYTES_MAX + mmap.PAGESIZE))
        with suppress(OSError):
            while os.readv(fuse, [request]):
                opcode, unique = REQUEST.unpack_from(request)
                body = self._response(opcode, request)
                head = RESPONSE.pack(RESPONSE.size + len(body or b""), -errno.ENOSYS if body is None else 0, unique)
                with suppress(FileNotFoundError):  # The kernel expects no response to some requests.
                    os.writev(fuse, [head, body or b""])

    def _response(self, opcode: int, request: memoryview) -> bytes | memoryview | None:
        at, size = RANGE.unpack_from(request)
        if opcode == READ:
            self.reads.value += 1
            time.sleep(self.read_s.value)
            return memoryview(self._image)[at : at + size]
        if opcode == WRITE:
            self._image[at : at + size] = request[RANGE.size : RANGE.size + size]
            return struct.pack("=I4x", size)
        flags = ASYNC_READ | BIG_WRITES | ASYNC_DIO | MAX_PAGES
        pages = TRANSFER_BYTES_MAX // mmap.PAGESIZE
        return {
            INIT: struct.pack("=4I2H2IH34x", 7, 31, 0, flags, 2 * THREADS, 2 * THREADS, TRANSFER_BYTES_MAX, 1, pages),
            GETATTR: struct.pack("=Q8x2Q44x2I20x", 3600, 1, len(self._image), stat.S_IFREG | 0o600, 1),
            OPEN: struct.pack("=QI4x", 0, DIRECT_IO),
            STATFS: bytes(80),
        }.get(opcode)


def evict(folder: Path, bytes_min: int) -> None:
    """Drop the segments of at least this size from the page cache, as newer records do in time."""
    for path in folder.rglob("*.log"):
        if path.stat().st_size >= bytes_min:
            with path.open("rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def slow_volume(size: int) -> Iterator[SlowVolume]:
    """Mount a new volume of `size` bytes. This forks, so call it before any thread is started."""
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        image = home / "image"
        image.touch()
        volume = SlowVolume(home / "volume", size)
        volume.path.mkdir()
        server = _serve_image(volume, image)
        stack.callback(os.waitpid, server, 0)
        stack.callback(os.kill, server, signal.SIGKILL)
        stack.callback(run, "umount", "--lazy", image)
        run("mkfs.ext4", "-qF", "-b", "4096", "-N", "2000", "-E", "nodiscard,lazy_journal_init=1", image)
        run("mount", "-o", "loop,noatime", image, volume.path)
        stack.callback(run, "umount", "--lazy", volume.path)
        device = subprocess.check_output(["findmnt", "-no", "SOURCE", volume.path], text=True).strip()
        run("losetup", "--direct-io=on", device)  # Otherwise the device performs one request at a time.
        yield volume


def _serve_image(volume: SlowVolume, image: Path) -> int:
    """Mount the volume's image over the file `image`, and return the id of the process that serves it. That process
    ends at the latest a second after this one."""
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = b"fd=%d,rootmode=100600,user_id=0,group_id=0" % fuse
    if ctypes.CDLL(None, use_errno=True).mount(b"slow", bytes(image), b"fuse", 0, options):
        raise OSError(ctypes.get_errno(), "cannot mount a FUSE file system")
    parent = os.getpid()
    if server := os.fork():
        os.close(fuse)
        return server
    try:
        os.setsid()  # Ctrl-C must not end it before the volume is unmounted.
        for _ in range(THREADS):
            Thread(target=volume.serve, args=(fuse,), daemon=True).start()
        while os.getppid() == parent:
            time.sleep(1)
    finally:
        os._exit(0)
