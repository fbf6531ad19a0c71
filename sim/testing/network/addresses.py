"""The network of a scenario decides where an address leads: to a node, to a service, or to a stand-in.

A machine is an endpoint of the simulator's `Net`: a node (`n1`), a service (`billing-2`), or a server that was passed
to `Network.serve`. An address that an application connects to is looked up in this order:

1. `localhost` is the caller's own machine, if that listens on the port.
2. An address that was given to `add_alias` leads to its target. `localhost:9092` is an alias of the cluster.
3. A host name that was given to `add_host` leads to its machines, such as the replicas of a service.
4. `localhost` is any service that listens on the port, as on a developer's computer.

Invariant: no socket of the operating system is created. A connection to any other address is refused, and ends the run
as an escape unless something begins to serve that address soon.
"""

import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, NamedTuple, Protocol

from odradek.sim.testing.network.escapes import Escapes
from odradek.sim.testing.network.scheduler import SECOND, SimulatedProcess
from odradek.sim.testing.network.security.authority import Authority
from odradek.sim.testing.network.security.gateway import Gateway
from odradek.sim.world.net import Conn, Listener, Net

if TYPE_CHECKING:
    from odradek.sim.testing.network.sockets import SimulatedSocket

LOCALHOST: Final = "localhost"
LOCAL_NAMES: Final = (LOCALHOST, "127.0.0.1", "::1", "0.0.0.0", "::", "")
REGISTRY_PORT: Final = 8081
UNSERVED_S_MAX: Final = 30
"""How long an application may connect to an address that nothing serves, because its server may still be starting."""


class Endpoint(NamedTuple):
    """An endpoint is a port of a host name or of a machine. A Unix socket has its path as host, and the port 0."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}" if self.port else self.host


def parse_endpoint(address: str) -> Endpoint:
    """Parse `host:port`. Raises ValueError."""
    host, _, port = address.rpartition(":")
    if not host or "/" in host or not port.isdecimal() or not 0 < int(port) < 65_536:
        raise ValueError(f"an address is host:port, such as 'kafka:9092', not {address!r}")
    return Endpoint(host.strip("[]"), int(port))


class Tap(Protocol):
    """A tap observes the bytes of one connection at the application's end."""

    has_produced: bool
    """Whether a Produce request was among the bytes that were sent."""

    def sent(self, data: bytes) -> list[tuple[int, str]]:
        """Returns the Kafka requests that these bytes complete, each as its API key and a topic."""

    def received(self, data: bytes) -> None: ...


class Network:
    """The network holds the names, addresses and sockets of one run."""

    active: ClassVar[Network]
    """The one network of this process."""

    def __init__(
        self,
        net: Net,
        tap: Callable[[SimulatedProcess, str], Tap],
        gateway: Callable[[SimulatedProcess, str, Endpoint], Gateway | None],
        authority: Authority,
        escapes: Escapes,
    ) -> None:
        self.net = net
        self.tap = tap
        """Makes the tap for a connection between a process and the machine of this name."""
        self.gateway = gateway
        """Makes the gateway, if any, for a connection of a process to a host name that leads to an endpoint."""
        self.before_send: Callable[[SimulatedProcess, Conn, bytes, list[tuple[int, str]]], None] = lambda *call: None
        """Called before a connection gets bytes from the process that has opened it, with the result of `Tap.sent`."""
        self.before_reply: Callable[[Conn, bytes], None] = lambda *reply: None
        """Called before a connection gets bytes from the process that has accepted it."""
        self.authority = authority
        self.escapes = escapes
        self.sockets: dict[int, SimulatedSocket] = {}
        """The open sockets, by file descriptor."""
        self.undigested: set[str] = set()
        """The machines whose traffic is left out of the run's digest."""
        self.is_refused: Callable[[str, str], bool] = lambda client, server: False
        """Returns whether a fault refuses the connections from one machine to another."""
        self._aliases: dict[Endpoint, list[Endpoint]] = {}
        self._hosts: dict[str, list[str]] = {}
        """The machines behind each host name."""
        self._bound: dict[int, list[str]] = {}
        """For each port, the services that have ever listened on it."""
        self._connections: dict[Endpoint, int] = {}
        """How often each address was looked up. Its targets take turns."""
        self._ip_addresses: dict[str, str] = {}
        self._host_names: dict[str, str] = {}
        """The host name for each value of `_ip_addresses`."""
        self._unserved: dict[tuple[str, Endpoint], str] = {}
        """For each simulated host and each address without a server that it has connected to: the error text with which
        the run fails if nothing begins to serve there."""

    # Serving -----------------------------------------------------------------------------------------------------

    def serve(
        self, machine: str, port: int, listener: Listener, aliases: Iterable[Endpoint] = (), *, digest: bool = True
    ) -> None:
        """Let `listener` accept the connections to `machine:port` and to the `aliases`.

        The listener and its connections are called by the world, between the turns of the application's threads, so
        they must not block on simulated time. Pass `digest=False` if the bytes that clients send to it differ between
        two runs of one seed. Raises ValueError if the address is served already.
        """
        if (machine, port) in self.net.listeners:
            raise ValueError(f"{machine}:{port} is served already")
        self.net.listeners[machine, port] = listener
        for address in (Endpoint(machine, port), *aliases):
            self.add_alias(address, [Endpoint(machine, port)])
        if not digest:
            self.undigested.add(machine)

    def add_alias(self, address: Endpoint, targets: list[Endpoint]) -> None:
        """Lead an address to these ports of machines. With no target, its connections are refused."""
        self._aliases[self._canonical(address)] = targets

    def add_host(self, host: str, machine: str) -> None:
        """Lead every port of a host name to this machine, and to the others that have the name."""
        machines = self._hosts.setdefault(host.lower(), [])
        if machine not in machines:
            machines.append(machine)

    def listen(self, machine: str, port: int, listener: Listener) -> None:
        """Register a listening socket of a service."""
        self.net.listeners[machine, port] = listener
        if machine not in self._bound.setdefault(port, []):
            self._bound[port].append(machine)

    # Looking up --------------------------------------------------------------------------------------------------

    def route(self, process: SimulatedProcess, address: Endpoint) -> Endpoint | None:
        """Return the machine and port for a new connection of a process; None if the connection is refused.

        The targets of an address take turns, and those that do not listen are skipped, as by a load balancer.
        """
        address = self._canonical(address)
        targets = self._targets(process.machine, address)
        if targets is None and (process.machine, address) not in self._unserved:
            what = f"connected to {address}, which is no node of the simulated cluster, and which no service serves"
            self._unserved[process.machine, address] = f"{self.escapes.describe(what)}. {_advice(address)}"
            check = partial(self._check_served, process.machine, address)
            self.net.world.after(UNSERVED_S_MAX * SECOND, "", check)
        if not targets or self.is_refused(process.machine, targets[0].host):
            return None
        turn = self._connections.get(address, 0)
        self._connections[address] = turn + 1
        listening = [target for target in targets if self._is_listening(target)] or targets
        return listening[turn % len(listening)]

    def listening_at(self, address: Endpoint) -> list[str]:
        """Return the machines of services that would accept a connection to an address now."""
        host, port = self._canonical(address)
        machines = self._bound.get(port, []) if host == LOCALHOST else self._hosts.get(host, [])
        return [machine for machine in machines if self._is_listening(Endpoint(machine, port))]

    def has_listener(self, machine: str) -> bool:
        """Return whether the machine of a service would accept a connection at any port now."""
        return any(self._is_listening(Endpoint(machine, port)) for port in self._bound)

    def check_all_served(self) -> None:
        """Make the run fail if the application has connected to an address that nothing has served."""
        for machine, address in self._unserved:
            self._check_served(machine, address)

    def ip_address(self, host: str) -> str:
        """Return an IPv4 address that stands for a host name, for code that cannot connect to a name."""
        if host in LOCAL_NAMES:
            return "127.0.0.1"
        if host in self._host_names:
            return host
        if host not in self._ip_addresses:
            high, low = divmod(len(self._ip_addresses), 250)
            self._ip_addresses[host] = f"127.77.{high}.{low + 1}"
            self._host_names[self._ip_addresses[host]] = host
        return self._ip_addresses[host]

    def host_name(self, ip_address: str) -> str:
        """Return the host name for a result of `ip_address`, and any other text unchanged."""
        return self._host_names.get(ip_address, ip_address)

    def _canonical(self, address: Endpoint) -> Endpoint:
        host = self.host_name(address.host)
        return Endpoint(LOCALHOST if host in LOCAL_NAMES else host.lower(), address.port)

    def _targets(self, caller: str, address: Endpoint) -> list[Endpoint] | None:
        """Return the ports of machines to which an address leads, or None if the address is unknown."""
        host, port = address
        services = self._bound.get(port, [])
        if host == LOCALHOST and caller in services:
            return [Endpoint(caller, port)]
        if address in self._aliases:
            return self._aliases[address]
        machines = services if host == LOCALHOST else self._hosts.get(host, [])
        return [Endpoint(machine, port) for machine in machines] or None

    def _is_listening(self, target: Endpoint) -> bool:
        listener = self.net.listeners.get(target)
        return listener is not None and listener.accepts(target.port)

    def _check_served(self, caller: str, address: Endpoint) -> None:
        if self._targets(caller, address) is None:
            self.escapes.record(self._unserved[caller, address])


def _advice(address: Endpoint) -> str:
    if address.port == REGISTRY_PORT:
        call = f"world.serve_http('{address}', InMemoryRegistry())"
        advice = f"If it is the schema registry, call {call}, with the class of odradek.io.web.registry.memory"
        return f"{advice}. For `sim service`, give --registry http://{address}"
    return (
        "Name the address in the scenario: world.expose_cluster if it is Kafka, world.serve_http for a stand-in, or "
        "world.refuse_connections. `sim service` has --cluster-address, --http, --store and --refuse"
    )


def getaddrinfo(
    host: str | bytes | None, port: int | str | bytes | None, family: int = 0, type: int = 0, *rest: int, **named: int
) -> list[tuple[Any, ...]]:
    """Stands for `socket.getaddrinfo`. The address of a host is its name, so that error messages show the name."""
    name = host.decode() if isinstance(host, bytes) else host or "0.0.0.0"
    protocol = socket.IPPROTO_UDP if type == socket.SOCK_DGRAM else socket.IPPROTO_TCP
    return [(socket.AF_INET, type or socket.SOCK_STREAM, protocol, "", (name, int(port or 0)))]
