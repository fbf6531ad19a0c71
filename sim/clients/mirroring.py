"""This module drives the state machine of a mirror or of a promotion (`core/features/mirroring/client`) as a process on
the simulated network. It provides the connections, the timeouts and the clock.

Invariant: every request of a running process ends once. The requests of a lane are sent in order, on one connection.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from odradek.core.features.mirroring.client.interface import NoResponse, ScriptMachine, ScriptRequest, Side
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.mirrors import CLIENT_IDS
from odradek.core.wire.registry import APIS
from odradek.sim.checkers.mirror_requests import MirrorRequests
from odradek.sim.checkers.totals.checker import check_totals
from odradek.sim.clients.channel import Channel
from odradek.sim.plans.plan import PORT
from odradek.sim.world import World
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.net import Conn, Net

BOOT_NS = 1_000_000_000


class MirrorProcess:
    """This is a simulated process that runs the state machine of a mirror or of a promotion, until that state machine
    has ended or `kill` is called."""

    def __init__(
        self, world: World, net: Net, name: str, machine: ScriptMachine, brokers: Mapping[Side, tuple[str, ...]]
    ) -> None:
        self.world = world
        self.net = net
        self.name = name
        self.machine = machine
        self.brokers = brokers
        """The names of the nodes in the source cluster and in the target cluster."""
        self.rng = world.stream("mirror", name)
        self.alive = True
        self.lane_type: Callable[[MirrorProcess, str], MirrorLane] = MirrorLane
        """The class of new connections. A subclass can imitate another network or another broker."""
        self._checker = MirrorRequests(name, copies=isinstance(machine, Mirror))
        self._lanes: dict[tuple[Side, int, str], MirrorLane] = {}
        self._armed: Instant | None = None
        world.soon(self._step)

    @property
    def now(self) -> Now:
        return Now(BOOT_NS + self.world.now, EPOCH_WALL_MS + (BOOT_NS + self.world.now) // MS)

    def kill(self) -> None:
        """Stop the process and close its connections. Requests that it has sent may still arrive."""
        if self.alive and not self.machine.ended:  # An error leaves the last step unfinished.
            check_totals(self.name, self.machine, self.world)
        self.alive = False
        for lane in self._lanes.values():
            lane.close()

    def ended(self, request: ScriptRequest, response: Any) -> None:
        """Pass the result of a request to the state machine of the mirror: the response, or `NoResponse` if none will
        ever come."""
        if self.alive:
            self._checker.received(response)
            self.machine.on_response(request, response, self.now)
            self._arm(self.world.now)

    def _step(self) -> None:
        if not self.alive or (self._armed is not None and self._armed > self.world.now):
            return
        self._armed = None
        for request in self.machine.step(self.now):
            self._checker.check(request)
            self._lane(request).send(request)
        if self.machine.ended:
            self.kill()
        elif (deadline := self.machine.deadline) is not None:
            self._arm(max(deadline - BOOT_NS, self.world.now + MS // 10))

    def _arm(self, at: Instant) -> None:
        if self._armed is None or at < self._armed:
            self._armed = at
            self.world.at(at, self.name, self._step)

    def _lane(self, request: ScriptRequest) -> MirrorLane:
        key = (request.side, request.node, request.lane)
        if key not in self._lanes or self._lanes[key].closed:
            to = self.rng.choice(self.brokers[request.side]) if request.address is None else request.address.host
            self._lanes[key] = self.lane_type(self, self.net.names.owner_of(to))
        return self._lanes[key]


class MirrorLane:
    """This is one connection of a mirror process. It implements `channel.ChannelOwner`."""

    def __init__(self, process: MirrorProcess, to: str) -> None:
        self.process = process
        self.name = process.name
        self.client_id = CLIENT_IDS[0]
        self.channel = Channel(self, to, ignores_responses=False)
        self.pending: dict[int, ScriptRequest] = {}
        """The requests that have no response yet, by their numbers."""
        self.count = 0
        self.closed = False
        process.net.dial(self.name, to, PORT, self.channel, self._dialled)

    def send(self, request: ScriptRequest) -> None:
        """Send a request as soon as the connection is open."""
        self.count += 1
        self.pending[self.count] = request
        self.process.world.after(request.timeout_ms * MS, self.name, partial(self._expire, self.count))
        if self.channel.conn is not None:
            self._write(self.count)

    def _write(self, number: int) -> None:
        request = self.pending[number]
        self.channel.send_request(number, request.body, self._version(request), expects_response=True)

    def _version(self, request: ScriptRequest) -> int:
        highest = APIS[request.body.__wire__.key].settled
        return highest if request.highest is None else min(highest, request.highest)

    def _dialled(self, conn: Conn | None) -> None:
        self.channel.conn = conn
        if conn is None or self.closed:
            self.close()
        for number in self.pending:
            self._write(number)

    def _expire(self, number: int) -> None:
        if number in self.pending:
            self.close()

    def on_response(self, number: int, body: Any) -> None:
        """Pass the response to the request with this number to the process."""
        self.process.ended(self.pending.pop(number), body)

    def broke(self, channel: Channel) -> None:
        """Fail the pending requests, because the connection has ended."""
        self.close()

    def close(self) -> None:
        """Close the connection, and fail its pending requests."""
        self.closed = True
        self.channel.close()
        pending, self.pending = self.pending, {}
        for request in pending.values():
            self.process.ended(request, NoResponse(f"the connection to {self.channel.to} has ended"))
