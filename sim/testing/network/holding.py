"""This module holds back and drops the bytes of one simulated connection."""

from functools import partial
from typing import NamedTuple

from odradek.sim.testing.network.scheduler import SECOND
from odradek.sim.world.net import Conn


class SimulatedConnection(NamedTuple):
    """This is the `services.calls.Connection` of the simulated network."""

    conn: Conn

    def hold(self, to_server: bool, seconds: float) -> None:
        self.conn.pipes[to_server].delay(int(seconds * SECOND))

    def drop(self, to_server: bool, seconds: float) -> None:
        # The bytes are held until just after the reset, which discards them.
        self.conn.pipes[to_server].delay(int(seconds * SECOND) + 1)
        self.conn.net.world.after(int(seconds * SECOND), "net", partial(self.conn.reset, 0))

    def reply(self, data: bytes, seconds: float) -> None:
        self.conn.net.world.after(int(seconds * SECOND), "net", partial(self.conn.send, to_server=False, data=data))
