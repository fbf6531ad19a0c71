"""This module runs a classic group whose members are only sockets, so that rebalances cost the client almost nothing.

It sends FindCoordinator v0, JoinGroup v2 and SyncGroup v1 to a single node. The assignments name no partitions: they
are bytes of a usual size.
Invariant: after `rebalance` every member has its assignment in a new generation.
"""

import os
import selectors
import socket
import struct
import time
from contextlib import ExitStack

from tests.bench import wire

FIND_COORDINATOR, JOIN_GROUP, SYNC_GROUP = 10, 11, 14
TIMEOUT_MS = 120_000
BLOB = struct.pack(">i", 64) + bytes(64)
QUIET_S = 1.0
"""After this time without an answer, the others are taken to wait for the members that have theirs."""


class Members(ExitStack):
    def __init__(self, address: tuple[str, int], count: int) -> None:
        super().__init__()
        self.group = wire.text(f"bench-{os.urandom(4).hex()}")
        self.ids = {self.enter_context(wire.connect(address, TIMEOUT_MS / 1000)): wire.text("") for _ in range(count)}
        self.leader = b""
        self.selector = self.enter_context(selectors.DefaultSelector())
        for sock in self.ids:
            self.selector.register(sock, selectors.EVENT_READ)
        wire.ask(sock, wire.framed(FIND_COORDINATOR, 0, self.group))  # It creates the topic of the coordinators.

    def rebalance(self) -> None:
        """The leader joins again, which begins a rebalance, and all others follow.  In a new group, members must join
        several times: its coordinator has to load, and a generation may begin before all have joined."""
        end = time.monotonic() + TIMEOUT_MS / 1000
        answered: dict[socket.socket, int | None] = dict.fromkeys(self.ids)
        while len(answered) < len(self.ids) or len(set(answered.values())) > 1 or None in answered.values():
            if time.monotonic() > end:
                raise SystemExit("the members did not get into one generation")
            for sock in sorted(answered, key=lambda sock: self.ids[sock] != self.leader):
                self._join(sock)
            answered.clear()
            while len(answered) < len(self.ids) and (ready := self.selector.select(QUIET_S)):
                answered |= {key.fileobj: self._generation(key.fileobj) for key, _ in ready}
        self._sync(answered.popitem()[1])

    def _join(self, sock: socket.socket) -> None:
        protocols = wire.text("bench") + struct.pack(">i", 1) + wire.text("any") + BLOB
        body = self.group + struct.pack(">ii", TIMEOUT_MS, TIMEOUT_MS) + self.ids[sock] + protocols
        sock.sendall(wire.framed(JOIN_GROUP, 2, body))
        if self.ids[sock] == self.leader:
            time.sleep(0.05)

    def _generation(self, sock: socket.socket) -> int | None:
        """Read the answer to a join.  None for an error."""
        answer = wire.answer(sock)
        code, generation = struct.unpack_from(">hi", answer, 8)
        if not code:
            _, self.leader, self.ids[sock] = _texts(answer, 14, 3)
        return None if code else generation

    def _sync(self, generation: int) -> None:
        assignments = struct.pack(">i", len(self.ids)) + b"".join(member + BLOB for member in self.ids.values())
        for sock, member in self.ids.items():
            given = assignments if member == self.leader else bytes(4)
            sock.sendall(wire.framed(SYNC_GROUP, 1, self.group + struct.pack(">i", generation) + member + given))
        for sock in self.ids:
            if code := struct.unpack_from(">h", wire.answer(sock), 8)[0]:
                raise SystemExit(f"SyncGroup failed with error {code}")


def _texts(data: bytes, at: int, count: int) -> list[bytes]:
    """So many strings, each with its length."""
    found = []
    for _ in range(count):
        end = at + 2 + struct.unpack_from(">h", data, at)[0]
        found.append(data[at:end])
        at = end
    return found
