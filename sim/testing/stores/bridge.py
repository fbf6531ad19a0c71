"""This module relays the connections of the simulated network to a real server, and applies faults to them.

The server computes in no simulated time. Whenever bytes arrive or one of its timers is due, it runs until all of its
processes wait, and then its output enters the network. A statement that waits for a lock has no output yet: that comes
in the step in which another connection releases the lock.

Invariant: only the world calls into a bridge. A thread of the scenario uses `in_world`.
"""

import _socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from odradek.sim.testing.network.addresses import Network
from odradek.sim.testing.network.scheduler import SECOND, WALL_NS, current, scheduler
from odradek.sim.testing.network.sockets import SimulatedSocket
from odradek.sim.testing.observing.observed import START, Observed
from odradek.sim.testing.stores.front import Front
from odradek.sim.testing.stores.installation import ServerDirectory, ServerError
from odradek.sim.testing.stores.lockstep import NEVER, Lockstep, ServerProcess
from odradek.sim.testing.stores.recorder import Recorder
from odradek.sim.world.net import Conn

READ_BYTES: Final = 1 << 16
OUTPUT_BYTES_MAX: Final = 1 << 30
"""The most that a server may send on one connection at one instant."""


class Decoder(Protocol):
    """A decoder turns the bytes of one database connection into events for the run's report, such as statements and
    commits."""

    def from_client(self, data: bytes) -> None: ...

    def from_server(self, data: bytes) -> bool:
        """Decode bytes that the database server has sent, and return whether they confirm that a change is
        committed."""

    def waits(self) -> None:
        """Handle the moment at which the database server has done all that it can, and waits for input, a lock or a
        timer."""

    def closed(self) -> None:
        """The server has closed the connection, or has crashed."""


class Engine(Protocol):
    """An engine holds what differs between PostgreSQL and Redis."""

    directory: ServerDirectory
    socket_path: str

    def prepare_start(self) -> list[str]:
        """Clear what a crash has left, and return the server's command."""

    def decoder(self, recorder: Recorder, process: ServerProcess | None) -> Decoder:
        """Return a decoder for a new connection, which this process of the server reads. In real time it is unknown."""

    def follow_log(self, server: Lockstep, clock: Callable[[], int]) -> None:
        """Begin to read the log of a server that has just started on simulated time. `clock` returns its wall time in
        nanoseconds."""

    def before_step(self) -> None:
        """Prepare for one step of the database server, in which it runs until all of its processes wait."""


class Link:
    """A link is one connection to the real server. To the simulated network it is the server's `End`."""

    def __init__(self, bridge: Bridge, real: _socket.socket, process: ServerProcess, life: str) -> None:
        self.real = real
        self.process = process
        """The process of the server that reads this connection."""
        self.life = life
        """The name of the client's process."""
        self.decoder = bridge.engine.decoder(Recorder(bridge, life), process)
        self.conn: Conn | None = None
        """The simulated connection. A link without one belongs to the scenario, and has no faults."""
        self.unsent = bytearray()
        """The client's bytes that did not fit into the real socket yet."""
        self.output = bytearray()
        """The server's bytes that were not passed on yet."""
        self.client_closed = False
        self.server_closed = False
        self._bridge = bridge

    def arrived(self, conn: Conn | None, data: bytes) -> None:
        if not self.server_closed:
            self.decoder.from_client(data)
            self.unsent += data
            self._bridge.step(self)

    def broke(self, conn: Conn | None) -> None:
        if not self.server_closed:
            self.client_closed = True
            self._bridge.step(self)

    def write(self) -> None:
        """Write the client's buffered bytes to the real server's socket. If the client has closed, only the sending
        direction is shut down: its last statement may still commit, so the reply must be read."""
        with suppress(BlockingIOError, ConnectionError):
            if self.unsent:
                del self.unsent[: self.real.send(self.unsent, _socket.MSG_NOSIGNAL)]
            if self.client_closed and not self.unsent:
                self.real.shutdown(_socket.SHUT_WR)

    def read(self) -> bool:
        """Collect what the server has sent, and return whether there was something."""
        size_before = len(self.output)
        try:
            while data := self.real.recv(READ_BYTES):
                self.output += data
            self.server_closed = True
        except ConnectionError:
            self.server_closed = True
        except BlockingIOError:
            pass
        if len(self.output) > OUTPUT_BYTES_MAX:
            raise ServerError(f"sent more than {OUTPUT_BYTES_MAX >> 20} MiB to {self.life} at once")
        return len(self.output) > size_before


class Bridge(Front):
    """A bridge owns one real database server during a run, and relays simulated connections to it. To the simulated
    network it is the `Listener` of the host `name`."""

    def __init__(self, name: str, engine: Engine, observed: Observed) -> None:
        super().__init__(name, observed)
        self.engine = engine
        self._network = Network.active
        self._world = self._network.net.world
        self._entropy = self._world.stream("database", name)
        self._server: Lockstep | None = None
        """None while the server is down."""
        self._links: list[Link] = []
        self._timer_ns = NEVER
        """The wall time of the earliest scheduled step."""
        self._down_until = 0

    @property
    def is_up(self) -> bool:
        return self._server is not None

    # Connections -------------------------------------------------------------------------------------------------

    def accepts(self, port: int) -> bool:
        return self.is_up

    def opened(self, conn: Conn) -> Link:
        client = conn.pipes[False].to
        assert isinstance(client, SimulatedSocket)
        link = self.connect(client.process.name)
        link.conn = conn
        self.clients.add(conn.client)
        return link

    def connect(self, life: str) -> Link:
        """Open a connection to the server, which must be up."""
        server = self._server
        assert server is not None
        real = _socket.socket(_socket.AF_UNIX)
        real.connect(self.engine.socket_path)
        real.settimeout(0)  # Non-blocking.
        newest_before = server.newest
        server.wake(server.main)
        self.step()
        self._links.append(Link(self, real, server.main if server.newest is newest_before else server.newest, life))
        return self._links[-1]

    def step(self, changed: Link | None = None) -> None:
        """Let the server run until it waits, and pass on its output. An error of the server ends the run."""
        if self._server is None:
            return
        try:
            self.engine.before_step()
            active = self._exchange(self._server, [] if changed is None else [changed])
        except ServerError as error:
            self._network.escapes.record(f"the server of {self.name} {error}")
            return
        self._schedule_timer(self._server.deadline_ns)
        for conn in [link.conn for link in active if self._deliver(link)]:
            assert conn is not None
            conn.close(by_server=True)  # This may begin another step, so it comes last.

    def _exchange(self, server: Lockstep, unfinished: list[Link]) -> list[Link]:
        """Write to the `unfinished` connections and run the database server, until no more bytes move. Returns the
        connections whose server processes ran. This takes a loop, because a process that has sent something may be
        blocked until that is read."""
        active: dict[Link, None] = {}
        while True:
            for link in unfinished:
                link.write()
                server.wake(link.process)
            had_turn = server.run()
            served = [link for link in self._links if link.process in had_turn]
            active.update(dict.fromkeys(served))
            unfinished = [link for link in served if link.read() or _can_write(link)]
            if not unfinished:
                return list(active)

    def _deliver(self, link: Link) -> bool:
        """Pass on the output of a link, and return whether its simulated connection must be closed."""
        conn = link.conn
        reply_lost = False
        if conn is not None:
            output = bytes(link.output)
            link.output.clear()
            committed = link.decoder.from_server(output) if output else False
            reply_lost = committed and not link.client_closed and self.loses_reply(link.life)
            if not reply_lost:
                conn.send(to_server=False, data=output)
                link.decoder.waits()
        if link.server_closed:
            self._forget(link)
        return conn is not None and (reply_lost or link.server_closed)

    def _forget(self, link: Link) -> None:
        link.server_closed = True
        link.real.close()
        self._links.remove(link)
        if link.conn is not None:
            link.decoder.closed()

    def _schedule_timer(self, deadline_ns: int) -> None:
        if deadline_ns < self._timer_ns:
            self._timer_ns = deadline_ns
            self._world.at(deadline_ns - WALL_NS, "", partial(self._timer_due, deadline_ns))

    def _timer_due(self, deadline_ns: int) -> None:
        if deadline_ns == self._timer_ns:
            self._timer_ns = NEVER
            self.step()

    # Starting, stopping and faults -------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the server, and let it recover its data. Raises ServerError."""
        command, seed = self.engine.prepare_start(), self._entropy.getrandbits(64)
        self._server = Lockstep(command, self.engine.directory, seed, self._wall_ns)
        try:
            self._server.run()
            self.follow_log()
        except ServerError as error:
            self.stop()
            raise ServerError(f"the server of {self.name} {error}") from None
        self._schedule_timer(self._server.deadline_ns)

    def follow_log(self) -> None:
        """Let the engine read the log of the running server, or of the databases that were added to it."""
        assert self._server is not None
        self.engine.follow_log(self._server, self._wall_ns)

    def _wall_ns(self) -> int:
        return WALL_NS + self._world.now

    def stop(self) -> None:
        """Kill the server's processes."""
        if self._server is not None:
            self._server.kill()
            self._server = None

    def crash(self, seconds: float) -> None:
        """Kill the server, and start it again after this time. It keeps what was committed."""
        self.record_crash(seconds)
        self.stop()
        for link in list(self._links):
            self._forget(link)
        self._network.net.died(self.name)
        self._down_until = max(self._down_until, self._world.now + int(seconds * SECOND))
        self._world.at(self._down_until, "", self._start_again)

    def _start_again(self) -> None:
        if self._server is None and self._world.now >= self._down_until:
            try:
                self.start()
            except ServerError as error:
                self._network.escapes.record(str(error))
            self.observed.add(self.name, START, "started again")


def _can_write(link: Link) -> bool:
    """Write more of a long request to the database server, and return whether the socket took any bytes. It takes none
    while the server is waiting and not reading."""
    size_before = len(link.unsent)
    if size_before:
        link.write()
    return len(link.unsent) < size_before


def in_world[T](action: Callable[[], T]) -> T:
    """Call `action` in the simulator's own thread (the world), block the calling application thread meanwhile, and
    return the result. Unlike the application, the simulator may use real sockets and processes."""
    thread = current()
    results: list[T] = []
    errors: list[Exception] = []

    def perform() -> None:
        try:
            results.append(action())
        except Exception as error:
            errors.append(error)
        thread.wake()

    scheduler().world.soon(perform)
    thread.block_until(lambda: results or errors, None)
    if errors:
        raise errors[0]
    return results[0]
