"""Idle clients that take every connection that a broker will give them."""

import socket
from contextlib import ExitStack, suppress
from threading import Event, Thread

API_VERSIONS_REQUEST = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
RESPONSE_TIMEOUT_S = 3
RETRY_S = 0.05


class Crowd:
    """Until its `with` block ends, a crowd opens connections to a broker whose `max.connections` is `limit`."""

    def __init__(self, port: int, limit: int) -> None:
        self.was_refused = False
        """Whether the broker has served much of its limit, and has then closed or ignored a connection."""
        self._port = port
        self._limit = limit
        self._served: list[socket.socket] = []
        self._leaves = Event()
        self._thread = Thread(target=self._fill, daemon=True)

    def __enter__(self) -> Crowd:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._leaves.set()
        self._thread.join()
        for connection in self._served:
            connection.close()

    def _fill(self) -> None:
        # It may get more than the limit, because Kafka closes idle clients to make space for brokers.
        while not self._leaves.is_set() and len(self._served) < 4 * self._limit:
            if not self._connect():
                self.was_refused |= len(self._served) >= self._limit // 2
                self._leaves.wait(RETRY_S)

    def _connect(self) -> bool:
        """Open a connection, and keep it if the broker serves it."""
        with suppress(OSError), ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", self._port), RESPONSE_TIMEOUT_S))
            connection.sendall(API_VERSIONS_REQUEST)
            if connection.recv(1 << 16):
                self._served.append(connection)
                stack.pop_all()
                return True
        return False
