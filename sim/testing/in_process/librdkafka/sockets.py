"""This module replaces the sockets of librdkafka with those of the simulated network.

The library's sockets and wake-up pipes are ordinary `SimulatedSocket`s. So they have the network's delays and faults,
their bytes are part of the digest and of the report, and a kill closes them. librdkafka never blocks on a socket except
in `poll`.
"""

import ctypes
import errno
import os
import select
import socket
from ctypes import c_char_p, c_int, c_long, c_short, c_size_t, c_ssize_t, c_uint, c_uint16, c_void_p
from typing import Final

from odradek.sim.testing.in_process.librdkafka.callbacks import native, replaces
from odradek.sim.testing.in_process.polling import wait_for_events
from odradek.sim.testing.network.addresses import Network
from odradek.sim.testing.network.escapes import trusted
from odradek.sim.testing.network.scheduler import current
from odradek.sim.testing.network.sockets import READ, WRITE, SimulatedSocket


class SocketAddress(ctypes.Structure):
    """This is `struct sockaddr_in`. The port and the IP address are in network byte order."""

    _fields_ = (("family", c_uint16), ("port", c_uint16), ("ip", ctypes.c_ubyte * 4), ("padding", ctypes.c_ubyte * 8))


class AddressInfo(ctypes.Structure):
    """This is `struct addrinfo`, followed by the address to which it points."""

    _fields_ = (
        ("flags", c_int),
        ("family", c_int),
        ("type", c_int),
        ("protocol", c_int),
        ("address_size", c_uint),
        ("address_pointer", c_void_p),
        ("canonical_name", c_char_p),
        ("next", c_void_p),
        ("address", SocketAddress),
    )


class Segment(ctypes.Structure):
    """This is `struct iovec`."""

    _fields_ = (("start", c_void_p), ("size", c_size_t))


class MessageHeader(ctypes.Structure):
    """This is the beginning of `struct msghdr`."""

    _fields_ = (("name", c_void_p), ("name_size", c_uint), ("segments", ctypes.POINTER(Segment)), ("count", c_size_t))


class PollEntry(ctypes.Structure):
    """This is `struct pollfd`."""

    _fields_ = (("descriptor", c_int), ("wanted", c_short), ("ready", c_short))


_fopen: Final = ctypes.PYFUNCTYPE(c_void_p, c_char_p, c_char_p)(("fopen", ctypes.PyDLL(None)))
_lookups: Final[dict[int, AddressInfo]] = {}
"""The results of `getaddrinfo` that the library has not freed yet, by their address in memory."""


# Names -----------------------------------------------------------------------------------------------------------


@replaces("getaddrinfo", c_int, c_char_p, c_char_p, c_void_p, c_void_p)
def getaddrinfo(host: bytes, port: bytes | None, hints: int | None, result: int) -> int:
    """Replace `getaddrinfo` for librdkafka. Every host name resolves; the simulated network decides only at `connect`
    whether anything listens there."""
    if port and not port.isdigit():
        return socket.EAI_SERVICE
    info = AddressInfo(0, socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, ctypes.sizeof(SocketAddress))
    info.canonical_name = host
    info.address.family = socket.AF_INET
    info.address.port = socket.htons(int(port or 0))
    info.address.ip[:] = socket.inet_aton(Network.active.ip_address(os.fsdecode(host)))
    info.address_pointer = ctypes.addressof(info.address)
    _lookups[ctypes.addressof(info)] = info
    c_void_p.from_address(result).value = ctypes.addressof(info)
    return 0


@replaces("freeaddrinfo", None, c_void_p)
def freeaddrinfo(info: int) -> None:
    del _lookups[info]


@replaces("getnameinfo", c_int, c_void_p, c_uint, c_void_p, c_uint, c_void_p, c_uint)
def getnameinfo(
    address: int, size: int, host_buffer: int | None, host_size: int, port_buffer: int | None, port_size: int
) -> int:
    """Replace `getnameinfo` for librdkafka. It always gives the host name and not the IP address, so that the library's
    error messages show the name."""
    host, port = _host_and_port(address)
    for buffer, buffer_size, text in ((host_buffer, host_size, host), (port_buffer, port_size, str(port))):
        if buffer:
            encoded = os.fsencode(text)[: buffer_size - 1] + b"\0"
            ctypes.memmove(buffer, encoded, len(encoded))
    return 0


def _host_and_port(address: int) -> tuple[str, int]:
    fields = SocketAddress.from_address(address)
    return Network.active.host_name(socket.inet_ntoa(bytes(fields.ip))), socket.ntohs(fields.port)


# Opening and closing ---------------------------------------------------------------------------------------------


def _socket(descriptor: int) -> SimulatedSocket:
    if descriptor not in Network.active.sockets:
        raise OSError(errno.EBADF, os.strerror(errno.EBADF))
    return Network.active.sockets[descriptor]


@replaces("socket", c_int)
def open_socket() -> int:
    opened = SimulatedSocket()
    opened.settimeout(0)  # Non-blocking.
    return opened.fileno()


@replaces("pipe", c_int, ctypes.POINTER(c_int))
def pipe(descriptors: ctypes._Pointer[c_int]) -> int:
    for index, end in enumerate(SimulatedSocket.pair()):
        end.settimeout(0)  # Non-blocking.
        descriptors[index] = end.fileno()
    return 0


@replaces("connect", c_int, c_int, c_void_p)
def connect(descriptor: int, address: int) -> int:
    _socket(descriptor).connect(_host_and_port(address))
    return 0


@replaces("fcntl fcntl64 setsockopt", c_int)
def set_option() -> int:
    """Replace `fcntl` and `setsockopt` for librdkafka by a function that does nothing. Its simulated sockets never
    block, and their options have no effect."""
    return 0


@replaces("getsockopt", c_int, c_int, c_int, c_int, c_void_p)
def getsockopt(descriptor: int, level: int, option: int, result: int) -> int:
    c_int.from_address(result).value = _socket(descriptor).getsockopt(level, option)
    return 0


@replaces("close", c_int, c_int)
def close(descriptor: int) -> int:
    _socket(descriptor).close()
    return 0


@replaces("fopen fopen64", c_void_p, c_char_p, c_char_p)
def fopen(path: bytes, mode: bytes) -> object:
    """Replace `fopen`, so that the files of authorities that librdkafka reads include the test authority."""
    with trusted():
        substitute = Network.active.authority.substitute(os.fsdecode(path)) if mode in (b"r", b"rb") else None
    return _fopen(os.fsencode(substitute or path), mode)


# Sending and receiving -------------------------------------------------------------------------------------------


def _receive(descriptor: int, size: int) -> bytes:
    source = _socket(descriptor)
    if not source.events & READ:  # `recv` might give up the baton here, while the library holds a lock.
        raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    return source.recv(size)


def _segments(message: int) -> list[Segment]:
    header = MessageHeader.from_address(message)
    return list(header.segments[: header.count])


@replaces("read recv", c_ssize_t, c_int, c_void_p, c_size_t)
def read(descriptor: int, buffer: int, size: int) -> int:
    data = _receive(descriptor, size)
    ctypes.memmove(buffer, data, len(data))
    return len(data)


@replaces("write send", c_ssize_t, c_int, c_void_p, c_size_t)
def write(descriptor: int, buffer: int, size: int) -> int:
    return _socket(descriptor).send(ctypes.string_at(buffer, size))


@replaces("recvmsg", c_ssize_t, c_int, c_void_p)
def recvmsg(descriptor: int, message: int) -> int:
    segments = _segments(message)
    data = _receive(descriptor, sum(segment.size for segment in segments))
    position = 0
    for segment in segments:
        part = data[position : position + segment.size]
        ctypes.memmove(segment.start, part, len(part))
        position += len(part)
    return len(data)


@replaces("sendmsg", c_ssize_t, c_int, c_void_p)
def sendmsg(descriptor: int, message: int) -> int:
    return _socket(descriptor).sendmsg(ctypes.string_at(segment.start, segment.size) for segment in _segments(message))


@replaces("poll", c_int, ctypes.POINTER(PollEntry), c_long, c_int)
def poll(table: ctypes._Pointer[PollEntry], count: int, timeout_ms: int) -> int:
    """Replace `poll` for librdkafka: wait on simulated time until a socket is ready. Only the library's own threads
    call this, so no signal handler can interrupt it."""
    entries = table[:count]
    wanted = {
        entry.descriptor: (READ if entry.wanted & select.POLLIN else 0)
        | (WRITE if entry.wanted & select.POLLOUT else 0)
        for entry in entries
        if entry.descriptor >= 0
    }
    native(current()).clock_reads = 0
    ready = wait_for_events(wanted, None if timeout_ms < 0 else timeout_ms / 1000)
    for entry in entries:
        events = ready.get(entry.descriptor, 0)
        entry.ready = (select.POLLIN if events & READ else 0) | (select.POLLOUT if events & WRITE else 0)
    return len(ready)
