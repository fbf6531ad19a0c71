"""A TCP proxy in front of a controller, which can be down for the brokers while it serves the other controllers.

A controller advertises one address to all nodes. So the proxy tells them apart by the client id of a connection's first
request: in both products, it ends with the id of the node.
"""

import re
import socket
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from select import select
from socketserver import BaseRequestHandler

from tests.support.loopback_server import LoopbackServer

CLIENT_ID_POSITION = 14
"""Where the client id begins in a request. The two bytes before it are its length."""
POLL_S = 0.1


class Proxy(LoopbackServer):
    """This context manager forwards connections from `port` to `target_port`."""

    def __init__(self, target_port: int) -> None:
        super().__init__(_Connection)
        self.target_port = target_port
        self.refused_nodes: Collection[int] = ()
        self.disconnected_nodes: set[int] = set()
        """The nodes of which the proxy has ever closed a connection because it was down."""

    @contextmanager
    def down_for(self, nodes: Collection[int]) -> Iterator[None]:
        """Close the connections of these nodes, and their new ones until the block ends."""
        self.refused_nodes = nodes
        try:
            yield
        finally:
            self.refused_nodes = ()


class _Connection(BaseRequestHandler):
    server: Proxy

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.server.target_port)) as target:
            destinations = {self.request: target, target: self.request}
            for end in destinations:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            header = self.request.recv(CLIENT_ID_POSITION, socket.MSG_WAITALL)
            client_id = self.request.recv(max(0, int.from_bytes(header[-2:], signed=True)), socket.MSG_WAITALL)
            node = int(digits[0]) if (digits := re.search(rb"\d+$", client_id)) else -1
            target.sendall(header + client_id)
            while node not in self.server.refused_nodes:
                readable, _, _ = select(list(destinations), [], [], POLL_S)
                for source in readable:
                    if not (data := source.recv(1 << 16)):
                        return
                    destinations[source].sendall(data)
            self.server.disconnected_nodes.add(node)
