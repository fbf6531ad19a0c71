"""This module runs TLS over a non-blocking socket after the handshake, through OpenSSL's two memory buffers.

Invariant: plaintext counts as sent only when the socket has taken all its ciphertext.  Until then the caller offers the
same bytes again, so its queue and its deadlines work as without TLS.
"""

import errno
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress

from odradek.core.types import Buffer
from odradek.io.base.file_calls import file_calls

OVERHEAD_BYTES = 512
"""An upper bound on the bytes that TLS record headers and authentication tags add to one piece of plaintext."""

BLOCK_BYTES = 4096
ALERT_BYTES_MAX = 1024


class Engine:
    """OpenSSL's state for one connection. `host` is the server's name if this is the client's side, and otherwise
    None."""

    __slots__ = ("incoming", "outgoing", "tls")

    def __init__(self, context: ssl.SSLContext, host: str | None) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_side=host is None, server_hostname=host)

    def shake(self) -> bool:
        """Continue the handshake; True when it is complete.  Raises `ssl.SSLError`."""
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True


class TlsStream:
    """A `TlsStream` is a TLS connection with those methods of a socket that the driver uses."""

    __slots__ = (
        "_incoming",
        "_outgoing",
        "_partial_record_bytes",
        "_pending_plain_bytes",
        "_piece_bytes",
        "_read",
        "_sock",
        "_tls",
        "_unsent",
        "_write",
        "on_unread",
        "unread",
    )

    def __init__(self, sock: socket.socket, engine: Engine, piece_bytes: int) -> None:
        """`piece_bytes` is the most that is encrypted or decrypted at once (`Limits.tls_piece_bytes`)."""
        self._sock = sock
        self._piece_bytes = piece_bytes
        self._tls, self._incoming, self._outgoing = engine.tls, engine.incoming, engine.outgoing
        self._read: Callable[[int, memoryview], int] = engine.tls.read  # type: ignore[assignment]
        self._write = engine.tls.write
        self._unsent: Buffer = b""
        self._pending_plain_bytes = 0
        """The size of the plaintext whose ciphertext is not completely sent; `_unsent` is the rest of that
        ciphertext."""
        self._partial_record_bytes = 0
        """The bytes of an incomplete record that OpenSSL has taken out of `_incoming`."""
        self.unread = engine.incoming.pending > 0
        """Whether received bytes wait inside OpenSSL, where no poller sees them."""
        self.on_unread: Callable[[bool], None]
        """The callback for each change of `unread`."""

    def recv_into(self, view: memoryview) -> int:
        """Receive plaintext, like `socket.recv_into`. While bytes are `unread`, the socket is not read.

        It fills the view as far as it can, and reads little beyond it: the buffer of a large frame is sized by its
        first read, and growing it costs more than decrypting.
        """
        capacity, filled, was_unread = len(view), 0, self.unread
        if was_unread:
            filled = self._decrypt(view)
        while not was_unread and not self.unread:
            wanted = min(self._piece_bytes, capacity - filled + OVERHEAD_BYTES)
            try:
                received = self._incoming.write(self._sock.recv(wanted))
            except BlockingIOError:
                break
            if not received:
                return filled
            more = self._decrypt(view[filled:] if filled else view)
            filled += more
            if received < wanted or 2 * more < received:  # Records that are mostly padding must not hold the hub.
                break
        if self.unread != was_unread:
            self.on_unread(self.unread)
        if self._outgoing.pending > ALERT_BYTES_MAX:
            raise OSError(errno.EPROTO, "asks for one renegotiation after the other")
        if not filled and not self.unread:
            raise BlockingIOError
        return filled

    def _decrypt(self, view: memoryview) -> int:
        """Decrypt received bytes into the view, and return their number. After a close_notify the stream stays
        `unread`, so that the next call reports the end."""
        capacity, filled = len(view), 0
        pending = self._incoming.pending
        try:
            filled = more = self._read(capacity, view)
            self._partial_record_bytes = 0
            while more and filled < capacity and (pending := self._incoming.pending):
                more = self._read(capacity - filled, view[filled:])
                filled += more
            self.unread = filled == capacity or not more
        except ssl.SSLWantReadError:
            self._partial_record_bytes += pending
            self.unread = False
        return filled

    @property
    def buffered_bytes(self) -> int:
        """The bytes that were taken from the socket, and not yet returned by `recv_into`. Most are still encrypted, so
        their plaintext is a little shorter."""
        return self._tls.pending() + self._incoming.pending + self._partial_record_bytes

    def send(self, data: Buffer) -> int:
        """Send at most one piece of plaintext, like `socket.send`."""
        if not self._pending_plain_bytes:
            if not data:
                return 0
            self._pending_plain_bytes = self._write(
                data if len(data) <= self._piece_bytes else memoryview(data)[: self._piece_bytes]
            )
            self._unsent = self._outgoing.read()
        sent = self._sock.send(self._unsent)
        if sent < len(self._unsent):
            self._unsent = memoryview(self._unsent)[sent:]
            raise BlockingIOError
        owed, self._pending_plain_bytes, self._unsent = self._pending_plain_bytes, 0, b""
        return owed

    def sendmsg(self, buffers: list[Buffer]) -> int:
        """Encrypt and send up to one piece from the start of several buffers, like `socket.sendmsg`."""
        piece = bytearray()
        for buffer in buffers:
            if self._pending_plain_bytes or len(piece) == self._piece_bytes:
                break
            piece += memoryview(buffer)[: self._piece_bytes - len(piece)]
        return self.send(piece)

    def send_file(self, fd: int, at: int, size: int) -> int:
        """Read one piece of a file and send it. The arguments and the result are those of `System.send_file`."""
        try:
            data = b"" if self._pending_plain_bytes else file_calls.pread(fd, min(size, self._piece_bytes), at)
        except OSError:
            data = file_calls.pread(fd, min(size, BLOCK_BYTES - at % BLOCK_BYTES), at)  # Good blocks before a bad one.
        return self.send(data)

    def end(self) -> None:
        """Send a close_notify to the peer, if the socket takes it at once."""
        del self.on_unread  # It refers to the owner: OpenSSL's memory must not wait for the garbage collector.
        if not self._pending_plain_bytes:
            with suppress(OSError):
                self._tls.unwrap()
            with suppress(OSError):
                self._sock.send(self._outgoing.read())
