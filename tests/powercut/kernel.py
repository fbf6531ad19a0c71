"""This module mounts a Volume, and serves the kernel's FUSE requests from it (linux/fuse.h, protocol 7.31).

Invariant: every message that needs a response gets one, and nothing is cached on the kernel's side but names in use.
"""

import ctypes
import errno
import os
import stat
import struct
from collections.abc import Callable

from volume import Volume

IN_HEADER, OUT_HEADER = struct.Struct("<IIQQIIIHH"), struct.Struct("<IiQ")
ATTR, ENTRY, ATTR_OUT = struct.Struct("<QQQQQQIIIIIIIIII"), struct.Struct("<QQQQII"), struct.Struct("<QII")
OPEN_OUT, WRITE_OUT, INIT_OUT = struct.Struct("<QII"), struct.Struct("<II"), struct.Struct("<IIIIHHIIHHI28x")
READ_IN, SETATTR_IN, RENAME_IN, DIRENT = struct.Struct("<QQI"), struct.Struct("<IIQQ"), 8, struct.Struct("<QQII")
WRITE_IN_BYTES, MKDIR_IN_BYTES, CREATE_IN_BYTES, RENAME2_IN_BYTES = 40, 8, 16, 16

VERSION = (7, 31)
WRITE_BYTES_MAX = 128 * 1024
MESSAGE_BYTES_MAX = WRITE_BYTES_MAX + 4096
BIG_WRITES, SIZE_CHANGES, DIRECT = 1 << 5, 1 << 3, 1
FORGET, INTERRUPT, BATCH_FORGET, RELEASE, RELEASEDIR = 2, 36, 42, 18, 29
MS_NOSUID, MS_NODEV, MNT_DETACH = 2, 4, 2

LIBC = ctypes.CDLL(None, use_errno=True)


def mount(where: str) -> int:
    """Mount at a directory; gives the descriptor on which the kernel asks.  Raises OSError: not on this machine."""
    fd = os.open("/dev/fuse", os.O_RDWR | os.O_CLOEXEC)
    options = f"fd={fd},rootmode=40000,user_id={os.getuid()},group_id={os.getgid()}"
    if LIBC.mount(b"powercut", os.fsencode(where), b"fuse", MS_NOSUID | MS_NODEV, options.encode()):
        number = ctypes.get_errno()
        os.close(fd)
        raise OSError(number, f"mount: {os.strerror(number)}")
    return fd


def unmount(where: str) -> None:
    """Take the mount away, also from under descriptors that are open; no error if there is none."""
    LIBC.umount2(os.fsencode(where), MNT_DETACH)


class Answers:
    """One mount's conversation."""

    def __init__(self, fd: int, volume: Volume) -> None:
        self.fd, self.volume = fd, volume
        self.of: dict[int, Callable[[int, bytes], bytes]] = {
            1: self.lookup,
            3: lambda node, _: self.attr_out(node),
            4: self.setattr,
            9: self.mkdir,
            10: self.unlink,
            11: self.rmdir,
            12: lambda node, body: self.rename(node, body, RENAME_IN),
            14: lambda _node, _body: OPEN_OUT.pack(0, DIRECT, 0),
            15: self.read,
            16: self.write,
            20: self.sync,
            26: self.init,
            27: lambda _node, _body: OPEN_OUT.pack(0, 0, 0),
            28: self.readdir,
            30: self.sync,
            35: self.create,
            45: lambda node, body: self.rename(node, body, RENAME2_IN_BYTES),
            RELEASE: lambda _node, _body: b"",
            RELEASEDIR: lambda _node, _body: b"",
        }

    def one(self) -> None:
        """Take one message and answer it."""
        message = os.read(self.fd, MESSAGE_BYTES_MAX)
        _, opcode, unique, node, *_ = IN_HEADER.unpack_from(message)
        if opcode in (FORGET, BATCH_FORGET, INTERRUPT):
            return
        number, told = 0, b""
        try:
            told = self.of.get(opcode, unknown)(node, message[IN_HEADER.size :])
        except OSError as error:
            number = error.errno or errno.EIO
        os.write(self.fd, OUT_HEADER.pack(OUT_HEADER.size + len(told), -number, unique) + told)

    def init(self, _: int, body: bytes) -> bytes:
        ahead = struct.unpack_from("<I", body, 8)[0]
        return INIT_OUT.pack(*VERSION, ahead, BIG_WRITES, 16, 12, WRITE_BYTES_MAX, 1, 0, 0, 0)

    def attr(self, node: int) -> bytes:
        directory = self.volume.is_directory(node)
        mode, size = (stat.S_IFDIR | 0o755, 0) if directory else (stat.S_IFREG | 0o644, self.volume.size(node))
        owner = (os.getuid(), os.getgid())
        links = 0 if node in self.volume.unlinked else 1
        return ATTR.pack(node, size, (size + 511) // 512, 0, 0, 0, 0, 0, 0, mode, links, *owner, 0, 4096, 0)

    def attr_out(self, node: int) -> bytes:
        return ATTR_OUT.pack(0, 0, 0) + self.attr(node)

    def entry(self, node: int) -> bytes:
        return ENTRY.pack(node, 0, 0, 0, 0, 0) + self.attr(node)

    def lookup(self, node: int, body: bytes) -> bytes:
        return self.entry(self.volume.lookup(node, names(body)[0]))

    def setattr(self, node: int, body: bytes) -> bytes:
        valid, _, _, size = SETATTR_IN.unpack_from(body)
        if valid & SIZE_CHANGES:
            self.volume.truncate(node, size)
        return self.attr_out(node)

    def mkdir(self, node: int, body: bytes) -> bytes:
        return self.entry(self.volume.mkdir(node, names(body[MKDIR_IN_BYTES:])[0]))

    def create(self, node: int, body: bytes) -> bytes:
        made = self.volume.create(node, names(body[CREATE_IN_BYTES:])[0])
        return self.entry(made) + OPEN_OUT.pack(0, DIRECT, 0)

    def unlink(self, node: int, body: bytes) -> bytes:
        self.volume.unlink(node, names(body)[0])
        return b""

    def rmdir(self, node: int, body: bytes) -> bytes:
        self.volume.rmdir(node, names(body)[0])
        return b""

    def rename(self, node: int, body: bytes, head: int) -> bytes:
        old, new = names(body[head:])[:2]
        self.volume.rename(node, old, struct.unpack_from("<Q", body)[0], new)
        return b""

    def read(self, node: int, body: bytes) -> bytes:
        _, at, size = READ_IN.unpack_from(body)
        return self.volume.read(node, at, size)

    def write(self, node: int, body: bytes) -> bytes:
        _, at, size = READ_IN.unpack_from(body)
        self.volume.write(node, at, body[WRITE_IN_BYTES : WRITE_IN_BYTES + size])
        return WRITE_OUT.pack(size, 0)

    def sync(self, node: int, _: bytes) -> bytes:
        self.volume.sync(node)
        return b""

    def readdir(self, node: int, body: bytes) -> bytes:
        _, at, size = READ_IN.unpack_from(body)
        told = b""
        for place, (name, number) in enumerate(sorted(self.volume.directory(node).entries.items()), 1):
            raw = os.fsencode(name)
            kind = 4 if self.volume.is_directory(number) else 8
            entry = DIRENT.pack(number, place, len(raw), kind) + raw
            entry += bytes(-len(entry) % 8)
            if place > at and len(told) + len(entry) <= size:
                told += entry
            elif place > at:
                break
        return told


def unknown(_node: int, _body: bytes) -> bytes:
    raise OSError(errno.ENOSYS, "not here")


def names(body: bytes) -> list[str]:
    return [os.fsdecode(argument) for argument in body.split(b"\0")]
