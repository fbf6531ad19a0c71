"""This module shows a simulated node the progress of long messages, as `io/broker/progress.py` does for a real one.

A socket is *watched* while a frame has partly arrived, or while bytes wait for the link. All watched sockets of a
process are checked together, once a second.

Invariant: a process without a watched socket has no timer here, and gets no event.
"""

from collections.abc import Callable
from typing import Final

from odradek.core import events as ev
from odradek.core.types import MS
from odradek.sim.world import World
from odradek.sim.world.socket import Socket

CHECK_MS: Final = 1000


class ProgressWatch:
    """The progress of the sockets of one host. `post` passes an event to its node."""

    def __init__(self, world: World, post: Callable[[ev.Event], None]) -> None:
        self._world = world
        self._post = post
        self._watched: dict[Socket, int | None] = {}
        """For each watched socket, its `moved_bytes` at the last check; None before its first check."""
        self._is_scheduled = False

    def watch(self, socket: Socket) -> None:
        """Watch a socket that is in the middle of a message."""
        self._watched.setdefault(socket, None)
        self._schedule()

    def clear(self) -> None:
        """Forget all sockets, because their process has ended."""
        self._watched.clear()

    def _schedule(self) -> None:
        if self._watched and not self._is_scheduled:
            self._is_scheduled = True
            self._world.after(CHECK_MS * MS, "progress", self._check)

    def _check(self) -> None:
        self._is_scheduled = False
        before = self._watched
        self._watched = {socket: socket.moved_bytes for socket in before if socket.is_transferring}
        moving = [socket for socket in self._watched if before[socket] not in (None, socket.moved_bytes)]
        if clients := [socket.id for socket in moving if socket.server]:
            self._post(ev.Transferring(clients))
        self._schedule()
