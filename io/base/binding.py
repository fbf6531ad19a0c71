"""This module binds the sockets of all servers: the listeners of a node, the web servers, and the pages of metrics."""

import socket

from odradek.io.base.system import system

BACKLOG = 1024
ALL_OF_IPV4 = "0.0.0.0"


def bind(host: str, port: int, queues: bool = True, ipv6_only: bool = False) -> socket.socket:
    """Create a non-blocking server socket, and bind it. Port 0 means any free port. Raises OSError.

    An empty host means every address, of IPv6 too if the machine has it. Such a socket reports an IPv4 client as
    `::ffff:ADDRESS`. With `ipv6_only`, the host `::` leaves IPv4 to another socket.

    If `queues` is true, the kernel queues clients that connect before the server can serve; otherwise it refuses them.
    Refusing is better if another node can serve them, because some clients wait as long for a connection to a starting
    node as for a response.
    """
    has_both_families = not host and socket.has_dualstack_ipv6()
    sock = socket.socket(socket.AF_INET6 if has_both_families or ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.settimeout(0)  # Non-blocking.
        system.reuse_address(sock)
        if ipv6_only or has_both_families:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, ipv6_only)
        sock.bind((host, port))
        if queues:
            sock.listen(BACKLOG)
    except BaseException:
        sock.close()
        raise
    return sock
