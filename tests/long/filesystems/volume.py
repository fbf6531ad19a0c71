"""This module makes an image of a real file system, mounts it, and cuts its power.

The cut is the shutdown that ext4 and XFS offer for tests: from that moment the file system writes nothing more to its
device, and its page cache is dropped at the unmount. What has reached the device stays, so the volatile cache of a
drive is not imitated. `tests/powercut` does that.

Invariant: nothing is mounted outside of a private mount namespace, and only a volume's own loop device is shut down.
"""

import fcntl
import os
import struct
import subprocess
from pathlib import Path

IMAGE_BYTES = 512 << 20

FS_IOC_SHUTDOWN = 0x8004587D
FLUSHING_THE_LOG = 1
"""With this flag, the file system still writes its own log, which has the sizes of files. It writes no data."""
FLUSHING_NOTHING = 2


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=120)


def mount_namespace() -> str:
    return os.readlink("/proc/self/ns/mnt")


def require_private_namespace(outer_namespace: str) -> None:
    """Raise RuntimeError unless this process has left the given mount namespace, and its mounts reach no other."""
    if mount_namespace() == outer_namespace or " shared:" in Path("/proc/self/mountinfo").read_text():
        raise RuntimeError("this process has no private mount namespace")


def require_loop_device(descriptor: int, image: Path) -> None:
    """Raise RuntimeError unless the open file lies on a loop device whose backing file is `image`."""
    device = os.fstat(descriptor).st_dev
    backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
    if not backing_file.exists() or backing_file.read_text().rstrip("\n") != str(image.resolve()):
        raise RuntimeError(f"the file system is not on the loop device of {image}")


class Volume:
    """A new file system in the image `path`.img, mounted at `path`. The kernel frees its loop device when it is
    unmounted, at the latest when the last process of the namespace ends."""

    def __init__(self, file_system: str, path: Path) -> None:
        self.path = path
        self.image = path.with_suffix(".img")
        with self.image.open("xb") as file:
            file.truncate(IMAGE_BYTES)
        run(f"mkfs.{file_system}", "-q", self.image)
        path.mkdir()
        self._mount()

    def cut_power(self, flag: int) -> None:
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            require_loop_device(descriptor, self.image)
            fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", flag))
        finally:
            os.close(descriptor)

    def mount_again(self) -> None:
        run("umount", self.path)
        self._mount()

    def _mount(self) -> None:
        run("mount", "-o", "loop", self.image, self.path)
