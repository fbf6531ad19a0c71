"""This module shows a simulated node the progress of its messages, as `io/broker/network/progress.py` does for a real
one.

A socket is *watched* from when it moves bytes until a check finds it between two messages. All watched sockets of a
process are checked together, once a second.

Invariant: a process without a watched socket has no timer here, and gets no event.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.core import events as ev
from odradek.core.types import MS, ConnId
from odradek.sim.world import World
from odradek.sim.world.socket import Socket

CHECK_MS: Final = 1000
TRAFFIC_BYTES_MIN: Final = 64 << 10
"""Traffic is reported to the node once it adds up to this, as in the real driver."""


class Measurement(NamedTuple):
    """The counters of a socket at the last check, or when it began to be watched."""

    moved_bytes: int
    received_bytes: int = 0
    frame_bytes: int = 0
    """How much of an unfinished frame had arrived."""
    was_checked: bool = False


class ProgressWatch:
    """The progress of the sockets of one host. `post` passes an event to its node."""

    def __init__(self, world: World, post: Callable[[ev.Event], None]) -> None:
        self._world = world
        self._post = post
        self._watched: dict[Socket, Measurement] = {}
        self._unreported_bytes = 0
        self._is_scheduled = False

    def watch(self, socket: Socket) -> None:
        """Watch a socket that is about to move bytes."""
        if socket not in self._watched:
            self._watched[socket] = Measurement(socket.moved_bytes)
            self._schedule()

    def clear(self) -> None:
        """Forget all sockets, because their process has ended."""
        self._watched.clear()
        self._unreported_bytes = 0

    def _schedule(self) -> None:
        if self._watched and not self._is_scheduled:
            self._is_scheduled = True
            self._world.after(CHECK_MS * MS, "progress", self._check)

    def _check(self) -> None:
        self._is_scheduled = False
        watched, self._watched = self._watched, {}
        clients: list[ConnId] = []
        arriving: dict[ConnId, int] = {}
        for socket, before in watched.items():
            self._unreported_bytes += socket.moved_bytes - before.moved_bytes
            if not socket.is_transferring:
                continue
            self._watched[socket] = Measurement(
                socket.moved_bytes, socket.received_bytes, len(socket.buffer), was_checked=True
            )
            if socket.server and before.was_checked and socket.moved_bytes > before.moved_bytes:
                clients.append(socket.id)
            elif not socket.server and (growth := _growth_of_frame(socket, before)):
                arriving[socket.id] = growth
        if clients:
            self._post(ev.Transferring(clients))
        if arriving or self._unreported_bytes >= TRAFFIC_BYTES_MIN:
            self._post(ev.TrafficMeasured(self._unreported_bytes, arriving))
            self._unreported_bytes = 0
        self._schedule()


def _growth_of_frame(socket: Socket, before: Measurement) -> int:
    """Return the bytes that have arrived since a measurement, if all belong to the frame that was unfinished then."""
    growth = socket.received_bytes - before.received_bytes
    return growth if before.frame_bytes and len(socket.buffer) == before.frame_bytes + growth else 0
