"""The network simulates TCP connections: ordered bytes that may stall, or break and lose an unknown suffix.

Invariant: what arrives in one direction is a prefix of what was sent. A live endpoint learns of a close at most once,
and not before the network could deliver it.

Where links have a limited bandwidth (`machines.py`), bytes are *unsent* until the links have carried them, and then in
flight. Of the unsent bytes, only those that fit the kernel's buffer outlast their process, or a client's close.

What happens to the bytes in flight when an endpoint goes away:

* It closed, or its process died. All bytes arrive, then the close, as soon as the path is open. Newer bytes of the same
  machine on another connection may arrive earlier.
* Its process died with unread bytes, or the network reset the connection. The close arrives likewise, but a suffix of
  the bytes may be lost.
* Its machine lost power. A suffix may be lost, and the peer is not notified. When bytes reach the restarted machine, it
  resets the connection.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from odradek.core.types import MS, Instant
from odradek.sim.world import World
from odradek.sim.world.disturbances import DELAYED, EVERY_MACHINE, REFUSING, RESOLVER, UNTIL_ENDED, Part
from odradek.sim.world.machines import Machines, Path
from odradek.sim.world.names import Names
from odradek.sim.world.randomness import between, skewed

US = 1000
OPEN = (0, "")
"""The entry in `Net._blocks` that stands for a path that is not blocked."""
CONNECT_TIMEOUT_MS = 3000
END: Final = b""
"""The last piece of a direction: it is empty, as the end of the stream is when a socket reads it."""
NEVER: Final = 1 << 60
PACKETS: Final = 6
"""When a send is split in two, the second part travels in this many packets and arrives with the slowest."""
UNREAD: Final = 0.3
"""The probability that a dying process has unread bytes, so that its machine resets the connection."""
SEND_BUFFER_BYTES: Final = 1 << 17
"""The most unsent bytes of a connection that the kernel holds."""
SLOW_LINK: Final = "slow_link"
LOSE_LARGE: Final = "lose_large"
ACCEPT_NONE: Final = "accept_none"
PROXY_RESTART: Final = "proxy_restart"


class ResolverFault(NamedTuple):
    """A fault of the resolver of a machine (see `resolver.py`)."""

    until: Instant
    delay_ms: int
    """How long each look-up takes."""
    fails: bool


class End(Protocol):
    """An endpoint of a connection."""

    def arrived(self, conn: Conn, data: bytes) -> None:
        """Handle bytes that have arrived on the connection."""

    def broke(self, conn: Conn) -> None:
        """Handle the end of the connection, which is now closed in both directions."""


class Listener(Protocol):
    """This is the interface of an endpoint that accepts connections."""

    def accepts(self, port: int) -> bool:
        """Return whether a process is listening on this port now."""

    def opened(self, conn: Conn) -> End:
        """A connection was opened; returns its endpoint."""


class Pipe:
    """A pipe is one direction of a connection, with the pieces of data that are in flight."""

    __slots__ = (
        "closes_when_sent",
        "conn",
        "ended",
        "held",
        "is_reset",
        "is_stuck",
        "is_transmitting",
        "last",
        "not_before",
        "overdue_since",
        "path",
        "queue",
        "sent",
        "sent_bytes",
        "sliced_at",
        "to",
        "to_server",
        "unsent",
    )

    def __init__(self, conn: Conn, to_server: bool) -> None:
        self.conn = conn
        self.to_server = to_server
        self.path = (conn.client, conn.server) if to_server else (conn.server, conn.client)
        self.last: Instant = 0
        """The arrival time of the last scheduled piece. No later piece arrives before it."""
        self.not_before: Instant = 0
        """The time before which no piece is delivered, even if it is due."""
        self.queue: deque[bytes] = deque()
        """The pieces in flight, in order."""
        self.held = 0
        """The number of deliveries in this direction that are held back because a fault blocks the network path."""
        self.is_stuck = False
        """Whether the path has lost a large message. TCP repeats it in vain, and delivers nothing in the meantime."""
        self.overdue_since: Instant = 0
        """Since when a delivery is overdue; 0 if none is."""
        self.ended = False
        """Whether the close of this direction was sent, after which no more bytes are queued."""
        self.is_reset = False
        """Whether that close is a reset. Only traced services see the difference."""
        self.sent: deque[int] = deque()
        """For each frame that a node sent and no node has read yet, the step in which it was sent."""
        self.to: End | None = None
        """The reading endpoint; None when it is gone."""
        self.unsent = bytearray()
        """The bytes that the links have not carried yet."""
        self.sent_bytes = 0
        """How many bytes the links have carried."""
        self.sliced_at: Instant = 0
        """When the links last carried a slice and left further bytes unsent."""
        self.is_transmitting = False
        """Whether the links are carrying the first slice of `unsent`."""
        self.closes_when_sent = False
        """Whether the close of this direction waits behind `unsent`."""

    def transmit(self) -> None:
        """Pass the next slice to the links, unless a fault holds back an earlier one."""
        net = self.conn.net
        now = net.world.now
        if not self.unsent or self.is_transmitting or (self.queue and (self.held or self.not_before > now)):
            return
        self.is_transmitting = True
        size, passed_at = net.machines.carry_slice(self.path, len(self.unsent), now)
        net.world.at(passed_at, "net", partial(self._transmitted, size))

    def _transmitted(self, size: int) -> None:
        self.is_transmitting = False
        piece = bytes(self.unsent[:size])
        del self.unsent[:size]
        self.sent_bytes += len(piece)
        if self.unsent:
            self.sliced_at = self.conn.net.world.now
        if piece:
            self.conn.propagate(self.to_server, piece)
        if self.closes_when_sent and not self.unsent:
            self.conn.propagate(self.to_server, END)
        self.transmit()

    @property
    def blocking_fault(self) -> str:
        """The fault that keeps this direction from delivering; empty if none does."""
        return LOSE_LARGE if self.is_stuck else self.conn.net.blocked(self.path)

    def hold(self, now: Instant) -> None:
        """Hold back one piece, because its path is blocked."""
        self.held += 1
        self.overdue_since = self.overdue_since or now

    def delay(self, ns: int) -> None:
        """Deliver nothing for this long. The other direction and the other connections go on."""
        self.not_before = max(self.not_before, self.conn.net.world.now + ns)
        self.conn.net.world.disturbances.record_link(self.path, DELAYED, self.not_before)

    def deliver(self) -> None:
        """Deliver the oldest piece in flight. That need not be the piece for which the timer was set, because bytes
        must arrive in order."""
        if not self.queue:
            return
        conn = self.conn
        if self.not_before > conn.net.world.now:
            conn.net.world.at(self.not_before, "net", self.deliver)
            return
        if conn.net.may_block and self.blocking_fault:
            self.hold(conn.net.world.now)
            return
        self.overdue_since = 0
        piece = self.queue.popleft()
        if self.unsent:
            self.transmit()
        if not piece:
            conn.detach(self.to_server)
        elif self.to is not None:
            self.to.arrived(conn, piece)
        else:
            conn.refuse(self.to_server)


class Conn:
    """A connection leads from the endpoint named `client` to a port of the endpoint named `server`.

    Methods identify an end by a boolean, which is true for the server's end.
    """

    __slots__ = ("client", "net", "number", "opened_at", "pipes", "port", "rng", "server")

    def __init__(self, net: Net, number: int, client: str, server: str, port: int) -> None:
        self.net = net
        self.number = number
        self.client = client
        self.server = server
        self.port = port
        self.opened_at = net.world.now
        self.rng = net.world.stream("link", client, server, str(net.dialled[client, server]))
        self.pipes = {True: Pipe(self, to_server=True), False: Pipe(self, to_server=False)}
        """The two directions, by whether the server is the end that reads."""

    def send(self, to_server: bool, data: bytes) -> None:
        """Give bytes to the network."""
        if not data or self.pipes[not to_server].to is None:
            return
        pipe = self.pipes[to_server]
        if not self.net.machines.has_limits:
            pipe.sent_bytes += len(data)
            self.propagate(to_server, data)
        elif not (pipe.ended or pipe.closes_when_sent):
            pipe.unsent += data
            pipe.transmit()

    def propagate(self, to_server: bool, data: bytes) -> None:
        """Put bytes in flight that the links have carried."""
        if self.net.may_block and self.net.loses(self.pipes[to_server].path, len(data)):
            self.pipes[to_server].is_stuck = True
        if self.net.cuts and len(data) > 1:
            size = between(self.rng, 1, len(data) - 1)
            size = size if self.rng.random() < 0.5 or size < 7 else 7
            self._enqueue(to_server, data[:size])
            self._enqueue(to_server, data[size:], PACKETS)
        else:
            self._enqueue(to_server, data)

    def _enqueue(self, to_server: bool, piece: bytes, packets: int = 1) -> None:
        """Queue one piece behind the earlier ones, unless the close was already queued. The piece is delayed as long as
        the slowest of its `packets`."""
        net, pipe = self.net, self.pipes[to_server]
        world, (low, high) = net.world, net.delay_us
        due = world.now + skewed(self.rng, low, high, packets) * US
        if pipe.ended:
            return
        if not piece and pipe.unsent:
            pipe.closes_when_sent = True
            return
        pipe.ended = not piece
        pipe.queue.append(piece)
        if net.may_block and (fault := pipe.blocking_fault):
            pipe.hold(world.now)
            world.took_effect(fault)
        else:
            pipe.last = due if due > pipe.last else pipe.last
            world.at(pipe.last, "net", pipe.deliver)

    def _delay(self) -> Instant:
        return skewed(self.rng, *self.net.delay_us) * US

    def release(self) -> None:
        """Schedule the pieces that a blocked path held back, now that it is open again. They arrive with the next
        retransmission. TCP doubles the time between retransmissions, so that may take as long as the block lasted."""
        now = self.net.world.now
        for pipe in self.pipes.values():
            pipe.is_stuck = pipe.is_stuck and self.net.loses(pipe.path, NEVER)
            if not pipe.held or pipe.blocking_fault:
                continue
            pipe.last = max(pipe.last, now + between(self.rng, 0, now - (pipe.overdue_since or now)))
            held, pipe.held = pipe.held, 0
            for _ in range(held):
                pipe.last = max(pipe.last, now + self._delay())
                self.net.world.at(pipe.last, "net", pipe.deliver)
            self.net.world.disturbances.record_link(pipe.path, DELAYED, pipe.last)

    # How it ends -------------------------------------------------------------------------------------------------

    def close(self, by_server: bool) -> None:
        """Close one end gracefully: the bytes that it has sent still arrive, followed by the close."""
        if self.pipes[by_server].to is not None:
            if not by_server:
                del self.pipes[True].unsent[SEND_BUFFER_BYTES:]
            self._enqueue(not by_server, END)
            self.detach(by_server)

    def died(self, server: bool, power: bool) -> None:
        """Detach an end whose process has died or, with `power`, whose machine has lost power. That end is not
        notified."""
        mine = self.pipes[server]
        del self.pipes[not server].unsent[SEND_BUFFER_BYTES:]
        unread, kept = self.rng.random() < UNREAD, self.rng.random()
        if power or (unread and mine.to is not None):
            self._keep(not server, kept)
        if mine.to is not None and not power:
            self._enqueue(not server, END)
        mine.to = None
        self._forget()

    def reset(self, kept: float) -> None:
        """Reset the connection. In each direction the fraction `kept` of the bytes in flight arrives, followed by the
        close."""
        self.net.world.took_effect("reset")
        self.net.world.disturbances.record_link((self.client, self.server), "reset")
        for to_server in self.pipes:
            self._keep(to_server, kept)
            self._enqueue(to_server, END)

    def _keep(self, to_server: bool, share: float) -> None:
        """Stop retransmitting in one direction: held bytes are lost, and only this share of the bytes in flight
        arrives."""
        pipe = self.pipes[to_server]
        pipe.unsent.clear()
        pipe.closes_when_sent = False
        pipe.is_reset = pipe.is_reset or pipe.to is not None
        kept = 0 if pipe.overdue_since or pipe.blocking_fault else int(len(pipe.queue) * share)
        while len(pipe.queue) > kept:
            pipe.queue.pop()
            pipe.ended = False

    def refuse(self, to_server: bool) -> None:
        """Reset the connection from a machine that received bytes for which it has no reader. That machine retransmits
        nothing."""
        self.pipes[to_server].unsent.clear()
        back = self.pipes[not to_server]
        if back.to is not None and (back.overdue_since or not back.ended):
            self._keep(not to_server, 1)
            self._enqueue(not to_server, END)

    def detach(self, server: bool) -> None:
        """Detach one end, and notify it that the connection has closed."""
        end, self.pipes[server].to = self.pipes[server].to, None
        self._forget()
        if end is not None:
            end.broke(self)

    def _forget(self) -> None:
        if self.pipes[True].to is None and self.pipes[False].to is None:
            self.net.conns.pop(self.number, None)


class Net:
    """The network holds all connections and listeners, and the faults that block paths between endpoints.

    Its options are `delay_us_min`, `delay_us_max`, `cuts` (whether each send is split at a random position) and
    `bytes_per_s` (the bandwidth of each machine's link, by default without a limit). A fault that names a machine
    strikes its link, and so all its nodes, but not the paths among them.
    """

    def __init__(self, world: World, options: dict[str, Any]) -> None:
        self.world = world
        self.delay_us = (int(options["delay_us_min"]), int(options["delay_us_max"]))
        self.cuts = bool(options["cuts"])
        self.machines = Machines(int(options.get("bytes_per_s", 0)))
        self.names = Names()
        self.conns: dict[int, Conn] = {}
        self.listeners: dict[tuple[str, int], Listener] = {}
        """The listeners, by host name and port."""
        self.dialled: dict[tuple[str, str], int] = {}
        self.powered_off: dict[str, None] = {}
        """Machines without power."""
        self._blocks: dict[tuple[str, str], tuple[Instant, str]] = {}
        """By path: until when it is blocked, and by which fault."""
        self._size_limits: dict[tuple[str, str], tuple[Instant, int]] = {}
        """By path: until when it loses large messages, and the most bytes of a message that it still carries."""
        self._not_accepting: dict[str, Instant] = {}
        """By server: until when attempts to connect to it get no reply."""
        self.may_block = False
        """Whether any path may be blocked."""
        self._refusing: dict[str, Instant] = {}
        self._proxy_down_until: dict[str, Instant] = {}
        """By machine: until when its proxy closes every new connection, in both directions."""
        self.resolver_faults: dict[str, ResolverFault] = {}
        """By node: the latest fault of its resolver."""
        self._firewall_rules: list[tuple[str, str]] = []
        """The paths, from a client to a server, on which no connection can be opened; "*" is any end."""
        self._stalled: list[Conn] = []
        """The connections whose packets a firewall rule drops."""
        self._numbers = 0

    def dial(
        self,
        client: str,
        server: str,
        port: int,
        end: End,
        then: Callable[[Conn | None], None],
        patience_ms: int = CONNECT_TIMEOUT_MS,
        on_refusal: Callable[[], None] | None = None,
    ) -> None:
        """Try to connect; `then` gets the connection, or None if that has failed. If the server's machine refuses the
        connection, `on_refusal` is called instead, if it is given."""
        rng = self.world.stream("dial", client, server, str(self.dialled.get((client, server), 0)))
        self.dialled[client, server] = self.dialled.get((client, server), 0) + 1
        delay = skewed(rng, *self.delay_us) * US * 2

        def arrive() -> None:
            targets = [target for _, target in self.machines.covering((client, server))]
            if is_ignored := any(self._not_accepting.get(target, 0) > self.world.now for target in targets):
                self.world.took_effect(ACCEPT_NONE)
            is_blocked = self.blocked((client, server)) or self.blocked((server, client))
            if is_ignored or is_blocked or self._is_firewalled(client, server):
                self.world.count("connect timed out")
                self.world.disturbances.record_link((client, server), DELAYED, self.world.now + patience_ms * MS)
                self.world.after(patience_ms * MS, client, lambda: then(None))
                return
            restarting = [machine for machine, until in self._proxy_down_until.items() if until > self.world.now]
            if any(self._crosses(machine, client, server) for machine in restarting):
                then(None)
                return
            listener = self.listeners.get((server, port))
            refused = any(self._refusing.get(target, 0) > self.world.now for target in targets)
            if listener is None or not listener.accepts(port) or refused:
                if refused:
                    self.world.took_effect("refuse")
                self.world.count("connect refused")
                if on_refusal is None:
                    then(None)
                else:
                    on_refusal()
                return
            self._numbers += 1
            conn = self.conns[self._numbers] = Conn(self, self._numbers, client, server, port)
            conn.pipes[False].to = end
            conn.pipes[True].to = listener.opened(conn)
            then(conn)

        self.world.after(delay, client, arrive)

    # Faults ------------------------------------------------------------------------------------------------------

    def blocked(self, path: tuple[str, str]) -> str:
        """The fault that blocks the path from one end to the other; empty if none does."""
        if path[1] in self.powered_off:
            return "power"
        if self._blocks:
            for wider in self.machines.covering(path):
                until, fault = self._blocks.get(wider, OPEN)
                if until > self.world.now:
                    return fault
        return ""

    def block(self, path: tuple[str, str], ms: int, fault: str = "clog") -> None:
        """Block one path for a while; "*" is any end."""
        until = self.world.now + ms * MS
        self._blocks[path] = max((until, fault), self._blocks.get(path, OPEN))
        self._record(path, fault, until)
        self.may_block = True
        self.world.at(until, "net", self.unclog)

    def lose_large(self, path: tuple[str, str], bytes_max: int, ms: int) -> None:
        """For a while, let a path lose each message of more than `bytes_max`, as a wrong MTU does; "*" is any end."""
        until = self.world.now + ms * MS
        self._size_limits[path] = max((until, bytes_max), self._size_limits.get(path, (0, 0)))
        self._record(path, LOSE_LARGE, until)
        self.may_block = True
        self.world.at(until, "net", self.unclog)

    def loses(self, path: tuple[str, str], size: int) -> bool:
        """Return whether the path from one end to the other loses a message of `size` bytes."""
        return any(
            size > bytes_max and wider in self.machines.covering(path)
            for wider, (_, bytes_max) in self._size_limits.items()
        )

    def slow_down(self, machine: str, bytes_per_s: int) -> None:
        """Until `heal`, let the link of a machine carry only this many bytes a second."""
        self.machines.set_bandwidth(machine, bytes_per_s)
        self._record((machine, EVERY_MACHINE), SLOW_LINK, UNTIL_ENDED)

    def _record(self, path: Path, fault: str, until: Instant) -> None:
        for source in self.machines.nodes_of(path[0]):
            for target in self.machines.nodes_of(path[1]):
                self.world.disturbances.record_link((source, target), fault, until)

    def unclog(self) -> None:
        """Release the bytes that are no longer blocked."""
        now = self.world.now
        self._blocks = {path: held for path, held in self._blocks.items() if held[0] > now}
        self._size_limits = {path: limit for path, limit in self._size_limits.items() if limit[0] > now}
        self.may_block = bool(self._blocks or self._size_limits or self.powered_off)
        for conn in list(self.conns.values()):
            conn.release()

    def refuse(self, server: str, ms: int) -> None:
        """Refuse new connections to `server` for `ms` milliseconds."""
        self._refusing[server] = self.world.now + ms * MS
        self._record((server, EVERY_MACHINE), REFUSING, self._refusing[server])

    def accept_none(self, server: str, ms: int) -> None:
        """For a while, let new connections to `server` time out, as a full backlog does. The open ones work."""
        self._not_accepting[server] = max(self.world.now + ms * MS, self._not_accepting.get(server, 0))
        self._record((server, EVERY_MACHINE), ACCEPT_NONE, self._not_accepting[server])

    def restart_proxy(self, machine: str, ms: int) -> None:
        """Reset all connections of a machine, and close its new ones at once for a while, as a sidecar does that
        restarts. Unlike a refusal, this does not look like the death of a process."""
        until = self._proxy_down_until[machine] = max(self.world.now + ms * MS, self._proxy_down_until.get(machine, 0))
        self._record((machine, EVERY_MACHINE), PROXY_RESTART, until)
        self.world.took_effect(PROXY_RESTART)
        for conn in [conn for conn in self.conns.values() if self._crosses(machine, conn.client, conn.server)]:
            conn.reset(0)

    def _crosses(self, machine: str, client: str, server: str) -> bool:
        """Return whether exactly one of two endpoints is on this machine."""
        nodes = self.machines.nodes_of(machine)
        return (client in nodes) != (server in nodes)

    def break_resolver(self, machine: str, fault: ResolverFault) -> None:
        """Make the look-ups of a machine slow, or let them fail."""
        self.resolver_faults |= dict.fromkeys(self.machines.nodes_of(machine), fault)
        self._record((machine, EVERY_MACHINE), RESOLVER, fault.until)

    def block_new_connections(self, path: tuple[str, str]) -> None:
        """Until `heal`, let no connection be opened along `path`. Those that are open go on working."""
        self._firewall_rules.append(path)
        self._record(path, "firewall", UNTIL_ENDED)

    def add_firewall_rule(self, path: tuple[str, str], resets: bool) -> None:
        """Until `heal`, let no connection be opened along `path`. Those that were opened along it are reset, or without
        `resets` carry no more bytes. Connections that are opened in the other direction work."""
        self.block_new_connections(path)
        for conn in [conn for conn in self.conns.values() if self._is_firewalled(conn.client, conn.server)]:
            if resets:
                conn.reset(0)
                continue
            self._stalled.append(conn)
            for pipe in conn.pipes.values():
                pipe.not_before = NEVER

    def _is_firewalled(self, client: str, server: str) -> bool:
        return any(rule in self.machines.covering((client, server)) for rule in self._firewall_rules)

    def reset_some(self, server: str, share: float, kept: float) -> None:
        """Reset each connection of the endpoint `server` with the probability `share`. The fraction `kept` of its bytes
        in flight still arrives."""
        rng = self.world.stream("reset", server, str(self.world.now))
        for conn in list(self.conns.values()):
            if server in (conn.server, conn.client) and rng.random() < share:
                conn.reset(kept)

    def linger(self, client: str, ms: int) -> None:
        """Delay by `ms` milliseconds what `client` has sent on the connections that it opened."""
        for conn in self.conns.values():
            if conn.client == client:
                conn.pipes[True].not_before = self.world.now + ms * MS
                self.world.disturbances.record_link((client, conn.server), DELAYED, self.world.now + ms * MS)

    def died(self, name: str, power: bool = False) -> None:
        """End all connections of an endpoint whose process has died. With `power`, the machine is also unreachable
        until `powered_on` is called."""
        if power:
            self.powered_off[name] = None
            self.may_block = True
        for conn in list(self.conns.values()):
            for server, end in ((True, conn.server), (False, conn.client)):
                if end == name:
                    conn.died(server, power)

    def powered_on(self, name: str) -> None:
        """Make a machine reachable again after a power cut."""
        if name in self.powered_off:
            del self.powered_off[name]
            self.unclog()

    def heal(self) -> None:
        """End all faults of the network."""
        self.world.disturbances.end(EVERY_MACHINE, Part.NETWORK)
        self.machines.reset_bandwidths()
        self._blocks.clear()
        self._size_limits.clear()
        self._not_accepting.clear()
        self._refusing.clear()
        self._proxy_down_until.clear()
        self.resolver_faults.clear()
        self._firewall_rules.clear()
        for conn in self._stalled:
            for pipe in conn.pipes.values():
                pipe.not_before = 0
            conn.reset(0)
        self._stalled.clear()
        self.unclog()
