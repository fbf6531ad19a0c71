"""This module keeps the bound sockets of a node, and decides when they accept connections.

Invariant: the quorum's sockets accept from when the node joins the quorum, because otherwise no node could ever be
ready.  The sockets for clients accept while the node can serve.  Until then the kernel queues connections, or refuses
them if the socket does not listen yet.
"""

import errno
import socket
from typing import NamedTuple

from odradek.core.types import MS, Instant
from odradek.io.base.binding import BACKLOG
from odradek.io.base.system import Poller, system
from odradek.io.broker.network.inbox import Receiver

RETRY_MS = 100


class Entrance(NamedTuple):
    """An `Entrance` says how a listener treats new connections: it has the listener's name, and the `Receiver` that
    reads the frames of a connection until its client has authenticated."""

    listener: str
    receiver: Receiver


class Listeners:
    """`Listeners` holds the bound sockets for clients and for the quorum, and registers them with the poller."""

    def __init__(self, poller: Poller) -> None:
        self.poller = poller
        self.open: dict[int, socket.socket] = {}
        """The sockets that accept connections, by file descriptor."""
        self.again: Instant = 0
        """When a pause in accepting ends; 0 if there is no pause."""
        self.names: dict[socket.socket, str] = {}
        """The name of the listener to which each socket belongs."""
        self._clients: list[socket.socket] = []
        self._quorum: list[socket.socket] = []

    def add(self, sock: socket.socket, quorum: bool = False, name: str = "") -> None:
        """Take ownership of a bound socket. `quorum` marks a listener for other nodes of the quorum rather than for
        clients."""
        self.names[sock] = name
        (self._quorum if quorum else self._clients).append(sock)

    def join(self) -> None:
        """Start accepting connections of other nodes, when the node joins the quorum. Raises OSError, as `serve` does,
        if another process listens on the port by now."""
        for sock in self._quorum:
            self._open(sock)

    def serve(self) -> None:
        """Start accepting clients, when the node is ready to serve."""
        for sock in self._clients:
            self._open(sock)

    def refuse_until_ready(self) -> None:
        """Make the kernel refuse the clients that it would queue, because other nodes can serve them meanwhile. Only
        Linux lets a socket stop listening. Raises OSError if another process has taken a port."""
        for sock in self._clients:
            if sock.fileno() in self.open:
                continue
            address = sock.getsockname()
            try:
                sock.shutdown(socket.SHUT_RDWR)
                sock.bind(address)  # The shutdown releases a port that the kernel has chosen, and no other.
            except OSError as error:
                if error.errno not in (errno.ENOTCONN, errno.EINVAL):
                    raise

    def no_more_clients(self) -> None:
        """Close the sockets for clients, when the node begins to stop."""
        for sock in self._clients:
            self._close(sock)
        self._clients.clear()

    def rest(self, now: Instant) -> None:
        """Pause accepting for `RETRY_MS`, for example because no descriptor is left for a connection."""
        if not self.again:
            for fd in self.open:
                self.poller.unregister(fd)
            self.again = now + RETRY_MS * MS

    def resume(self) -> None:
        """Accept connections again after a pause."""
        self.again = 0
        for fd in self.open:
            self.poller.register(fd, system.READ)

    def close(self) -> None:
        """Close all sockets."""
        self.no_more_clients()
        for sock in self._quorum:
            self._close(sock)
        self._quorum.clear()

    def _open(self, sock: socket.socket) -> None:
        assert sock.fileno() not in self.open
        sock.listen(BACKLOG)
        self.open[sock.fileno()] = sock
        if not self.again:
            self.poller.register(sock.fileno(), system.READ)

    def _close(self, sock: socket.socket) -> None:
        if self.open.pop(sock.fileno(), None) is not None and not self.again:
            self.poller.unregister(sock.fileno())
        sock.close()
