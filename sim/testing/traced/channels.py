"""Channels are the file descriptors that the simulator implements: network sockets and timerfd.

The program really has a Unix socket, whose other end is the simulator's. So `dup`, `fork`, `close`, `poll` and `epoll`
need no imitation. The simulator makes the socket readable by writing to it, which takes effect at once and therefore
repeats. What the program sends is taken directly from its memory.

Invariant: a traced program never has a socket of a real network.
"""

import _socket
import fcntl
import os
import posix
import resource
import struct
from collections import deque
from contextlib import suppress
from errno import ECONNREFUSED, ECONNRESET, EDESTADDRREQ, EINVAL, EMSGSIZE, EPIPE
from functools import partial
from select import POLLHUP, poll
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.types import MS
from odradek.sim.testing.network.addresses import LOCAL_NAMES, Endpoint
from odradek.sim.testing.network.sockets import BUFFER_BYTES, READ, SimulatedSocket, State
from odradek.sim.testing.traced import names
from odradek.sim.testing.traced.calls.table import CallFailed
from odradek.sim.testing.traced.interfaces import netlink_response
from odradek.sim.testing.traced.threads import Thread

if TYPE_CHECKING:
    from odradek.sim.testing.traced.life import TracedLife

FIRST_DESCRIPTOR: Final = 256
"""The simulator keeps its ends from this number on, where `Escapes` does not take them for sockets of a scenario."""
WINDOW_BYTES: Final = 1 << 17
"""The most that a program's socket holds. The rest of what has arrived waits in the simulated socket."""
FILLER: Final = bytes(2048)
"""A Unix socket with the smallest send buffer is not writable while this much of what it has sent is unread."""
SEND_BUFFER_BYTES_MIN: Final = 4608
ROOM_CHECK_NS_MIN: Final = 100_000
ROOM_CHECK_NS_MAX: Final = 20 * MS
"""A full socket checks for room at an interval that doubles between these bounds."""
MESSAGES_MAX: Final = 128
DATAGRAM_BYTES_MAX: Final = 65_507
LOOPBACK: Final = "127.0.0.1"
SEND_BUFFER: Final = (_socket.SOL_SOCKET, _socket.SO_SNDBUF)
NETLINK: Final = 16


class Message(NamedTuple):
    data: bytes
    sender: Endpoint | None = None


class Channel:
    """A channel delivers whole messages. Its real socket holds one byte for each, so that it is readable."""

    real: _socket.socket
    """The simulator's end."""
    inode: int
    """The inode of the program's end, which is also the key for which its threads wait."""

    def __init__(self, life: TracedLife) -> None:
        self.life = life
        self.messages: deque[Message] = deque()
        self.is_closed = False

    def is_readable(self) -> bool:
        return bool(self.messages) or self.is_closed

    def take_error(self) -> int:
        """Return the pending error, which the program gets only once, or 0."""
        return 0

    def deliver(self, message: Message) -> None:
        """Queue a message for the program. It is dropped if the queue is full, as a datagram would be."""
        if len(self.messages) < MESSAGES_MAX and self._write(b"\0"):
            self.messages.append(message)

    def take(self, thread: Thread, descriptor: int) -> Message:
        """Remove the oldest message, in a thread that has this channel as `descriptor`."""
        thread.call("recvfrom", descriptor, b"\0", 1, _socket.MSG_DONTWAIT, 0, 0)
        return self.messages.popleft()

    def send(self, data: bytes, destination: Endpoint | None) -> int:
        """Handle bytes that the program sends, and return the result of its system call."""
        return -EINVAL

    def close(self) -> None:
        self.is_closed = True
        self.real.close()

    def _write(self, data: bytes) -> int:
        try:
            written = self.real.send(data, _socket.MSG_NOSIGNAL)
        except BlockingIOError, ConnectionError:
            return 0
        self.life.file_changed(self.inode)
        return written


class Socket(Channel):
    """This is a datagram socket, and the base of `Stream`. Queries for names and for network interfaces get a response,
    and the life's own sockets get their datagrams. Others are lost, as UDP allows."""

    def __init__(self, life: TracedLife, family: int, simulated: SimulatedSocket) -> None:
        super().__init__(life)
        self.family = family
        self.simulated = simulated
        self.local = Endpoint(*simulated.getsockname())
        """Its address, which counts only once `has_address` is set."""
        self.has_address = family == NETLINK
        """Whether it was bound, or has got an address by its first use."""
        self.remote: Endpoint | None = None
        self.options: dict[tuple[int, int], bytes] = {}
        """The values that the program has set, by level and option."""
        self.error = 0
        """The value of SO_ERROR."""
        simulated.settimeout(0)  # Non-blocking.

    def take_error(self) -> int:
        error, self.error = self.error, 0
        return error

    def use_address_towards(self, remote: Endpoint) -> None:
        """Give the socket the address from which it reaches `remote`, unless it is bound to one."""
        if remote.host in LOCAL_NAMES and (not self.has_address or self.local.host in LOCAL_NAMES):
            self.local = Endpoint("::1" if ":" in remote.host else LOOPBACK, self.local.port)
        self.has_address = True

    def send(self, data: bytes, destination: Endpoint | None) -> int:
        destination = destination or self.remote
        if self.family == NETLINK:
            for part in netlink_response(data, self.life.interfaces, self.local.port):
                self.deliver(Message(part, Endpoint("", 0)))
            return len(data)
        if destination is None:
            return -EDESTADDRREQ
        if len(data) > DATAGRAM_BYTES_MAX:
            return -EMSGSIZE
        if error := self.take_error():
            return -error
        if not self.has_address:
            self.local = Endpoint("0.0.0.0", self.local.port)
            self.has_address = True
        self.life.datagram_ports.add(self.local.port)
        network = self.life.network
        is_local = network.host_name(destination.host) in (*LOCAL_NAMES, self.life.simulated.machine)
        if is_local and destination.port in self.life.datagram_ports:
            self._send_to_own_port(data, destination)
        elif destination.port != names.DNS_PORT:
            self.simulated.sendto(data, destination)
        elif response := names.dns_response(data, network):
            self.deliver(Message(response, destination))
        return len(data)

    def _send_to_own_port(self, data: bytes, destination: Endpoint) -> None:
        for receiver in self.life.channels.on_port(Socket, destination.port):
            if receiver.family != NETLINK and (receiver.remote is None or receiver.remote.port == self.local.port):
                receiver.deliver(Message(data, Endpoint(destination.host, self.local.port)))
                return
        if self.remote is not None:
            self.error = ECONNREFUSED

    def close(self) -> None:
        super().close()
        if not self.life.simulated.dead:  # `close_sockets_of` ends the connections of a dead life.
            self.simulated.close()


class Stream(Socket):
    """This is a TCP socket. If it listens, it has one message while a connection can be accepted.

    The bytes that arrive are copied to the real socket, from which the kernel gives them to the program. They leave the
    simulated socket only then, because a response counts for the report when the service has read it.

    The program can send until its send buffer and the peer's window are full of bytes that the peer has not read. Its
    real socket is then made unwritable, until a third of that room is free again.
    """

    def __init__(self, life: TracedLife, family: int, simulated: SimulatedSocket) -> None:
        super().__init__(life, family, simulated)
        self.unread = 0
        """The number of bytes in the program's socket."""
        self.is_connecting = False
        self.is_listening = False
        self.has_ended = False
        """Whether the end of the stream follows the unread bytes."""
        self.has_shut_down = False
        """Whether the program has shut down its sending."""
        self.has_failed = False
        """Whether the connection was refused or reset. This stays set when the program has taken `error`."""
        self.is_full = False
        """Whether the program's socket is unwritable because there is no room."""
        self._room = 0
        """The program can send at least so many bytes."""
        simulated.waiters.append(self)

    def wake(self) -> None:
        """The simulated socket calls this when it has changed."""
        self.life.soon(self.update)

    def is_readable(self) -> bool:
        return bool(self.unread or self.messages) or self.has_ended or self.is_closed

    def connect(self, thread: Thread, descriptor: int, remote: Endpoint) -> None:
        """Begin to connect. The program's socket is not writable until the attempt has ended."""
        self._make_unwritable(thread, descriptor)
        self.is_connecting = True
        self.remote = remote
        self.use_address_towards(remote)
        self.simulated.connect_ex(remote)

    def _make_unwritable(self, thread: Thread, descriptor: int) -> None:
        thread.call("setsockopt", descriptor, *SEND_BUFFER, bytes(4), 4)
        thread.call("sendto", descriptor, FILLER, len(FILLER), _socket.MSG_DONTWAIT | _socket.MSG_NOSIGNAL, 0, 0)

    def _make_writable(self) -> None:
        self.real.recv(len(FILLER))
        self.life.file_changed(self.inode)

    def claim_port(self) -> None:
        """Begin to take the connections to the port on which this socket listens, unless another one does. Of several
        sockets on a port, such as one for IPv4 and one for IPv6, the oldest gets all connections."""
        if (self.life.simulated.machine, self.local.port) not in self.life.network.net.listeners:
            self.simulated.bind(self.local)
            self.simulated.listen()

    def update(self) -> None:
        """Let the program's socket show the state of the simulated one."""
        simulated = self.simulated
        if self.is_closed or simulated.state is State.CONNECTING:
            return
        if self.is_connecting:
            self.is_connecting = False
            self._make_writable()
        if self.is_full and (simulated.is_broken or self._free_bytes() >= self._capacity() // 3):
            self.is_full = False
            self._make_writable()
        if simulated.state is State.REFUSED:
            self._fail(ECONNREFUSED)
        elif simulated.was_reset:
            self._fail(EPIPE if self.has_ended else ECONNRESET)
        if self.has_ended:
            return
        if self.is_listening:
            if simulated.events & READ and not self.messages:
                self.deliver(Message(b""))
            return
        if data := simulated.peek(self.unread, WINDOW_BYTES):
            self.unread += self._write(data)
        if simulated.has_ended and not simulated.peek(self.unread, self.unread + 1):
            self.end_stream()

    def _fail(self, error: int) -> None:
        if not self.has_failed:
            self.has_failed = True
            self.error = error
            if self.has_ended:
                self.end_stream()

    def end_stream(self) -> None:
        self.has_ended = True
        self.real.shutdown(_socket.SHUT_RDWR if self.has_failed else _socket.SHUT_WR)
        self.life.file_changed(self.inode)

    def take_read_error(self) -> int:
        """Return the error of a read, or 0. It follows the bytes that have arrived. Only a write gets EPIPE."""
        return self.take_error() if self.has_ended and not self.unread and self.error != EPIPE else 0

    def consume(self, size: int) -> None:
        """Handle that the program reads up to `size` bytes."""
        if size := min(size, self.unread):
            self.unread -= size
            self.simulated.recv(size)
            self.life.record_network_use()
            if self.simulated.peek(self.unread, self.unread + 1):
                self.wake()

    def room(self, wanted: int) -> int:
        """Return how many of `wanted` bytes `send` would take now. Raises `CallFailed` if the program cannot send."""
        if self.is_full or self.simulated.is_broken:
            self.update()
        if error := self.take_error():
            raise CallFailed(error)
        if self.is_connecting or self.is_full:
            return 0
        if self.has_failed or self.has_shut_down or self.simulated.state is not State.OPEN:
            raise CallFailed(EPIPE)
        if self._room <= wanted:
            self._room = max(1, self._free_bytes())
        return min(wanted, self._room)

    def send_part(self, thread: Thread, descriptor: int, data: bytes) -> None:
        """Send bytes for which there is `room`."""
        self.life.record_network_use()
        if self.simulated.is_broken:  # The peer has closed. Its machine responds to these bytes with a reset.
            self._fail(EPIPE)
            return
        self.simulated.send(data)
        self._room -= len(data)
        if self._room <= 0:
            self.is_full = True
            self._make_unwritable(thread, descriptor)
            self._check_room_after(ROOM_CHECK_NS_MIN)

    def send_buffer_bytes(self) -> int:
        """Return the size of the send buffer. Linux doubles the size that a program sets."""
        if SEND_BUFFER not in self.options:
            return BUFFER_BYTES
        requested = int.from_bytes(self.options[SEND_BUFFER][:4], "little")
        return max(SEND_BUFFER_BYTES_MIN, 2 * min(requested, BUFFER_BYTES))

    def _capacity(self) -> int:
        return self.send_buffer_bytes() + WINDOW_BYTES

    def _free_bytes(self) -> int:
        return self._capacity() - self.simulated.unread_by_peer()

    def _check_room_after(self, delay_ns: int) -> None:
        def check() -> None:
            self.update()
            if self.is_full and not self.is_closed:
                self._check_room_after(min(2 * delay_ns, ROOM_CHECK_NS_MAX))

        self.life.world.after(delay_ns, "", partial(self.life.soon, check))


class Channels:
    """This class creates the channels of one life, and notices when the program has closed them."""

    def __init__(self, life: TracedLife) -> None:
        self.by_inode: dict[int, Channel] = {}
        self._life = life
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        with suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(files_max, 65_536), files_max))
        self._listener = _moved_up(_socket.socket(_socket.AF_UNIX).detach())
        self._listener.bind("")  # The kernel chooses an abstract address, which needs no file and no short path.
        self._listener.listen()
        self._address = struct.pack("H", _socket.AF_UNIX) + self._listener.getsockname()

    def open(self, thread: Thread, channel: Channel, flags: int) -> int:
        """Give a thread a descriptor for a new channel, and return it, or `-errno`."""
        kind = _socket.SOCK_STREAM | flags & (os.O_NONBLOCK | os.O_CLOEXEC)
        descriptor = thread.call("socket", _socket.AF_UNIX, kind, 0)
        if descriptor >= 0:
            thread.call("connect", descriptor, self._address, len(self._address))
            channel.real = self._accept(thread.process.pid)
            channel.inode = posix.stat(f"/proc/{thread.tid}/fd/{descriptor}").st_ino
            self.by_inode[channel.inode] = channel
        return descriptor

    def _accept(self, pid: int) -> _socket.socket:
        """Return the connection from this process. Any process of the machine can connect to an abstract address."""
        while True:
            real = _moved_up(self._listener._accept()[0])  # type: ignore[attr-defined]
            if struct.unpack("i8x", real.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, 12)) == (pid,):
                return real
            real.close()

    def on_port[SocketType: Socket](self, kind: type[SocketType], port: int) -> list[SocketType]:
        """Return the sockets of exactly this class that have a local port."""
        sockets = [channel for channel in self.by_inode.values() if type(channel) is kind]
        return [socket for socket in sockets if socket.has_address and socket.local.port == port]

    def remove_closed(self) -> None:
        """Close the channels for which no process has a descriptor any more."""
        ends = poll()
        for channel in self.by_inode.values():
            ends.register(channel.real, POLLHUP)
        hung_up = dict(ends.poll(0))
        for channel in [channel for channel in self.by_inode.values() if channel.real.fileno() in hung_up]:
            if not (isinstance(channel, Stream) and channel.has_failed and self._is_in_use(channel)):
                del self.by_inode[channel.inode]
                channel.close()
                self._life.file_changed(channel.inode)
        for channel in self.by_inode.values():
            if isinstance(channel, Stream) and channel.is_listening:
                channel.claim_port()

    def _is_in_use(self, channel: Channel) -> bool:
        """Whether a process has a channel. A connection that has failed has hung up although it is open."""
        processes = self._life.processes()
        if any(file.channel is channel for process in processes for file in process.files.values()):
            return True
        for thread in (process.threads[0] for process in processes):
            with suppress(OSError):
                if any(thread.file(int(name)).channel is channel for name in os.listdir(f"/proc/{thread.tid}/fd")):
                    return True
        return False

    def close(self) -> None:
        self._listener.close()
        for channel in self.by_inode.values():
            channel.close()


def _moved_up(descriptor: int) -> _socket.socket:
    real = _socket.socket(fileno=fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, FIRST_DESCRIPTOR))
    posix.close(descriptor)
    real.settimeout(0)  # Non-blocking.
    return real
