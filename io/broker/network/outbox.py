"""This module sends the queued responses of a connection, which consist of buffers and of slices of files.

Only bytes that are in the page cache are sent straight from a file. For others the connection waits, while a thread
reads a piece of the slice into memory.

Invariant: bytes are sent in the order in which they were queued, each exactly once.  If the bytes of a slice are gone,
the connection is closed; they are never replaced by other bytes.
"""

import contextlib
import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from odradek.core.effects import Chunks, FileSlice
from odradek.core.types import Buffer, FileName, made
from odradek.io.base.system import system
from odradek.io.broker.storage.disk import read_at
from odradek.io.broker.storage.files import OpenFile
from odradek.io.broker.storage.reading import ReadJob

if TYPE_CHECKING:
    from odradek.io.broker.network.tls.stream import TlsStream

type Stream = socket.socket | TlsStream

JOIN_BYTES_MAX: Final = 64 * 1024
"""Up to this size, copying the chunks into one buffer is cheaper than passing each to the kernel."""

READ_AT_ONCE_BYTES_MAX: Final = 8 * 1024
"""While a queue stays within this size, cached slices are read as they are queued. That is cheaper than to keep their
files open until `flush`, which would read them too."""

SENDFILE_BYTES_MIN: Final = 32 * 1024
"""From this size on, `system.send_file` is cheaper than reading and sending the slice."""

ONE_SEND_BYTES_MAX: Final = 128 * 1024
"""A queue of up to this size is sent in one system call, also if it has slices that must be read for that. A fetch
response has buffers before and after each slice. With `system.send_file`, each of these parts would take a call and a
packet of its own, and could wake the peer."""

CHECKED_BYTES_MAX: Final = 1 << 20
"""The most bytes of a slice that are looked up in the page cache at once, just before they are sent."""

LOADED_BYTES_MAX: Final = 256 * 1024
"""The most bytes of a slice that a thread reads into memory for one connection."""

IOV_MAX: Final = 1024


class Lost(Exception):
    """Raised when the bytes of a queued file slice no longer exist. The connection must then be closed."""


class NotRead(Lost):
    """Raised when the disk cannot read a queued file slice. The read of `file` failed at position `at`, and `why` is
    the name of an errno or "EOF"."""

    def __init__(self, file: FileName, at: int, why: str) -> None:
        super().__init__(file, at, why)
        self.file = file
        self.at = at
        self.why = why


class NotCached(Exception):
    """Raised when the next bytes to send must first be read from the disk (`Outbox.load`)."""


class Shelf(Protocol):
    """A `Shelf` is the interface of `Disk` that the network uses. It keeps files open while responses send byte ranges
    from them, and frees descriptors for new connections."""

    def pin(self, name: FileName) -> OpenFile | None: ...
    def unpin(self, file: OpenFile) -> None: ...
    def is_cached(self, file: OpenFile, at: int, size: int) -> bool: ...
    def read_cached(self, slice_: FileSlice) -> bytes | None: ...
    def load(self, job: ReadJob) -> None: ...
    def scarce(self, file: OpenFile) -> bool: ...
    def make_way(self, connections: int) -> bool: ...


class Held(NamedTuple):
    """A queued slice of a file. The file is kept open until the slice has been sent."""

    file: OpenFile
    at: int
    size: int


class Outbox:
    """An `Outbox` is the send queue of one connection."""

    __slots__ = ("is_loading", "lost", "memory", "piece_bytes", "queue", "size", "slices")

    def __init__(self, piece_bytes: int) -> None:
        self.piece_bytes = piece_bytes
        """About the most bytes of slices that are read into memory at once. This is at least what a `TlsStream`
        encrypts at once, which must be offered the same bytes again after its socket was full."""
        self.queue: deque[Buffer | Held] = deque()
        self.size = 0
        """The number of bytes that are still to be sent."""
        self.memory = 0
        """The part of `size` that is in memory rather than in files."""
        self.slices = 0
        """The number of file slices in the queue."""
        self.lost = False
        """Whether a queued response refers to a file that could not be opened. `flush` then sends what was queued
        before that point, and raises `Lost`."""
        self.is_loading = False
        """Whether a thread is reading the next bytes to send. `flush` must not be called meanwhile."""

    def put(self, chunks: Chunks, disk: Shelf) -> None:
        """Queue one response.  Buffers are kept, not copied."""
        put = self.queue.append
        size = 0
        for chunk in chunks:
            if type(chunk) is bytes or not isinstance(chunk, FileSlice):  # A failing `isinstance` is slow.
                put(chunk)
                size += len(chunk)
            elif 0 < chunk.size <= READ_AT_ONCE_BYTES_MAX - self.size - size and (data := disk.read_cached(chunk)):
                put(data)
                size += chunk.size
            elif chunk.size > 0:
                file = disk.pin(chunk.file)
                if file is None:
                    self.lost = True
                    break
                held = made(Held, (file, chunk.at, chunk.size))
                put(held)
                self.slices += 1
                self.size += chunk.size
                if disk.scarce(file):
                    with contextlib.suppress(Lost):  # `flush` reports it.
                        self.queue[-1] = self._read(held, disk)
        self.size += size
        self.memory += size

    def flush(self, sock: Stream, disk: Shelf, budget: int) -> bool:
        """Send queued data. Returns False if the socket became full, and True if the queue is empty or `budget` bytes
        were sent.

        Raises `NotCached`, the socket's OSError, or `Lost`, which is a `NotRead` if the disk is at fault.
        """
        queue = self.queue
        try:
            if queue and not self.slices and self.size <= JOIN_BYTES_MAX:
                sent = sock.send(b"".join(queue) if len(queue) > 1 else queue[0])  # type: ignore[arg-type]
                if sent == self.size:
                    queue.clear()
                    self.size = self.memory = 0
                else:
                    self._drop(sent)
            elif queue and self.size <= ONE_SEND_BYTES_MAX and self.size <= self.piece_bytes:
                budget -= self._send_gathered(sock, disk, ONE_SEND_BYTES_MAX)
            while queue and budget > 0:
                head = queue[0]
                if type(head) is Held and head.size >= SENDFILE_BYTES_MIN:
                    budget -= self._send_cached(sock, head, disk, budget)
                else:
                    budget -= self._send_gathered(sock, disk, SENDFILE_BYTES_MIN - 1)
        except BlockingIOError:
            return False
        if self.lost and not queue:
            raise Lost
        return True

    def load(self, disk: Shelf, on_done: Callable[[ReadJob], None]) -> None:
        """After `NotCached`, have a thread read the next bytes to send. `on_done` must pass the job to `loaded`."""
        head = self.queue[0]
        assert isinstance(head, Held)
        self.is_loading = True
        disk.load(ReadJob(head.file, head.at, min(head.size, LOADED_BYTES_MAX, self.piece_bytes), on_done))

    def loaded(self, job: ReadJob, disk: Shelf) -> None:
        """Replace the start of the first slice by the bytes that a thread has read. Raises `Lost`."""
        head = self.queue[0]
        assert isinstance(head, Held)
        self.is_loading = False
        if head.at + head.size > head.file.cut:
            raise Lost
        if len(job.data) < job.size:
            raise NotRead(head.file.name, head.at + len(job.data), job.why or "EOF")
        self._advance(head, job.size, disk)
        self.queue.appendleft(job.data)
        self.memory += job.size

    def clear(self, disk: Shelf) -> None:
        """Discard everything that is queued, after the connection has closed."""
        for chunk in self.queue:
            if isinstance(chunk, Held):
                disk.unpin(chunk.file)
        self.queue.clear()
        self.size = self.memory = self.slices = 0

    def _send_cached(self, sock: Stream, head: Held, disk: Shelf, budget: int) -> int:
        """Send a part of the first slice straight from its file, and return its size. Raises `NotCached`."""
        if head.at + head.size > head.file.cut:
            raise Lost
        size = min(head.size, max(budget, SENDFILE_BYTES_MIN), CHECKED_BYTES_MAX)
        if not disk.is_cached(head.file, head.at, size):
            raise NotCached
        total = 0
        while total < size:
            sent = self._send_slice(sock, head, size - total)
            self.size -= sent
            total += sent
            head = self._advance(head, sent, disk)
        return total

    def _send_slice(self, sock: Stream, head: Held, size: int) -> int:
        try:
            if isinstance(sock, socket.socket):
                sent = system.send_file(sock.fileno(), head.file.fd, head.at, size)
            else:
                sent = sock.send_file(head.file.fd, head.at, size)
        except BlockingIOError:
            raise
        except OSError:
            self._read_at(head, 1)  # The call does not show which side failed: the file, if this read fails.
            raise
        if sent == 0:
            raise NotRead(head.file.name, head.at, "EOF")
        return sent

    def _advance(self, head: Held, size: int, disk: Shelf) -> Held:
        """Remove `size` bytes from the start of the slice `head`, the first in the queue, and return its rest."""
        rest = made(Held, (head.file, head.at + size, head.size - size))
        if rest.size:
            self.queue[0] = rest
        else:
            self.queue.popleft()
            self.slices -= 1
            disk.unpin(head.file)
        return rest

    def _send_gathered(self, sock: Stream, disk: Shelf, slice_bytes_max: int) -> int:
        """Send the buffers at the front of the queue in one system call. File slices of up to `slice_bytes_max` bytes
        between them are read into memory and sent in the same call, if they are cached. Raises `NotCached`."""
        buffers: list[Buffer] = []
        total = 0
        queue = self.queue
        for i in range(min(len(queue), IOV_MAX)):
            chunk = queue[i]
            if isinstance(chunk, Held):
                if chunk.size > slice_bytes_max:
                    break
                if not disk.is_cached(chunk.file, chunk.at, chunk.size):
                    if not buffers:
                        raise NotCached
                    break
                chunk = queue[i] = self._read(chunk, disk)
            buffers.append(chunk)
            total += len(chunk)
            if total >= self.piece_bytes:
                break
        if total > JOIN_BYTES_MAX and system.HAS_SENDMSG:
            sent = sock.sendmsg(buffers)
        else:
            sent = sock.send(buffers[0] if len(buffers) == 1 else b"".join(buffers))
        self._drop(sent)
        return max(sent, 1)

    def _read(self, slice_: Held, disk: Shelf) -> bytes:
        if slice_.at + slice_.size > slice_.file.cut:
            raise Lost
        data = self._read_at(slice_, slice_.size)
        disk.unpin(slice_.file)
        self.memory += len(data)
        self.slices -= 1
        return data

    def _read_at(self, slice_: Held, size: int) -> bytes:
        """The first `size` bytes of a slice.  Raises `NotRead`."""
        name, at = slice_.file.name, slice_.at
        try:
            data = read_at(slice_.file.fd, at, size)
        except OSError as error:
            raise NotRead(name, at, errno.errorcode.get(error.errno or 0, "EIO")) from error
        if len(data) < size:
            raise NotRead(name, at + len(data), "EOF")
        return data

    def _drop(self, sent: int) -> None:
        """Remove the first `sent` bytes, which were sent."""
        queue = self.queue
        self.size -= sent
        self.memory -= sent
        if not self.size:
            queue.clear()
            return
        while sent or (queue and queue[0] == b""):
            head = queue[0]
            assert not isinstance(head, Held)
            if sent < len(head):
                queue[0] = memoryview(head)[sent:]
                return
            sent -= len(head)
            queue.popleft()
