"""This module reserves a port on the systems where a bound TCP socket would keep the intended server from binding too:
macOS and Windows."""

import errno
import random
import socket

PORTS = range(20_000, 32_768)
"""The ports to choose from. They are below those that the systems give to sockets that bind to port 0."""

TAKEN = (errno.EADDRINUSE, errno.EACCES)
"""Windows denies access to the ports that it keeps for its virtual machines, and to those that are used exclusively."""


def held_by_udp() -> socket.socket:
    """Reserve a free TCP port against other callers of this function, and return the socket that holds it. That is a
    UDP socket with the same port number. The TCP port is tested without SO_REUSEADDR: with that option, macOS would
    accept a port on which another program listens for all addresses. Windows accepts that even without the option, so
    the port is also tested for all addresses. The testing sockets never listen."""
    for port in random.Random().sample(PORTS, len(PORTS)):  # The global generator belongs to the test.
        sock = socket.socket(type=socket.SOCK_DGRAM)
        try:
            sock.bind(("127.0.0.1", port))
            for host in ("127.0.0.1", "0.0.0.0"):
                with socket.socket() as server:
                    server.bind((host, port))
            return sock
        except OSError as error:
            sock.close()
            if error.errno not in TAKEN:
                raise
    raise OSError(errno.EADDRINUSE, f"no port from {PORTS.start} to {PORTS.stop - 1} is free")
