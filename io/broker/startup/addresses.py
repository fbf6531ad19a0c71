"""This module derives the addresses that a node advertises and prints, from its bound sockets and the host name."""

import socket
from collections.abc import Sequence
from functools import cache

from odradek.core.config.address import Address, why_invalid_host
from odradek.core.config.node import Listener
from odradek.core.config.values import BrokerConfig
from odradek.core.kernel.advertised import MachineNames, with_addresses
from odradek.core.raft.voters import Endpoint, Endpoints

LOCAL_NAMES = ("localhost", "localhost4", "localhost6", "ip6-localhost")


def _host_name() -> str:
    return socket.gethostname()


@cache
def canonical_name(host_name: str) -> str:
    """Return the name that Kafka advertises on a machine with this host name (Java's `getCanonicalHostName`): the name
    of the machine's first address if that name leads back to the address, and otherwise the address.

    The host name stays where Kafka would not start, because it has no address, and where Kafka would advertise
    `localhost` or a loopback address, which no other machine can use.
    """
    addresses = _ip_addresses(host_name)
    if not addresses:
        return host_name
    try:
        name = socket.getnameinfo((addresses[0], 0), socket.NI_NAMEREQD)[0]
    except OSError:
        name = ""
    if not name or why_invalid_host(name) or addresses[0] not in _ip_addresses(name):
        return host_name if addresses[0].startswith("127.") or addresses[0] == "::1" else addresses[0]
    return host_name if name.partition(".")[0] in LOCAL_NAMES else name


THIS_MACHINE = MachineNames(_host_name, lambda: canonical_name(_host_name()))
reachable = THIS_MACHINE.reachable


def _ip_addresses(name: str) -> list[str]:
    """Look up the addresses of a name. As in Java, those of IPv4 come first."""
    try:
        entries = socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return sorted((str(address[0]) for *_, address in entries), key=lambda address: ":" in address)


def controller_endpoints(config: BrokerConfig) -> Endpoints:
    """The addresses of this controller for other nodes of the quorum."""
    return endpoints_of(config.controller_listeners, config.advertised_controller_listeners, canonical=not config.alone)


def endpoints_of(opened: Sequence[Listener], advertised: Sequence[Listener], *, canonical: bool = True) -> Endpoints:
    """The address of each opened listener for other nodes: the advertised one, if it has one."""
    by_name = {listener.name: listener for listener in advertised}
    listeners = [by_name.get(listener.name, listener) for listener in opened]
    return tuple(
        Endpoint(listener.name, reachable(listener, canonical=canonical), listener.port) for listener in listeners
    )


def placed(config: BrokerConfig, clients: Sequence[socket.socket], quorum: Sequence[socket.socket]) -> BrokerConfig:
    """Return `config` with the addresses that it has on this machine, with these sockets (see `with_addresses`)."""
    client_ports, quorum_ports = ([sock.getsockname()[1] for sock in sockets] for sockets in (clients, quorum))
    return with_addresses(config, THIS_MACHINE, client_ports, quorum_ports)


def introduction(config: BrokerConfig, clients: Sequence[socket.socket], quorum: Sequence[socket.socket]) -> str:
    """Describe the node for its ready line: where it listens and, for a node of a cluster, its id and roles."""
    where = ", ".join(map(shown, clients or quorum))
    if config.alone and clients:
        return where
    roles = " and ".join(config.process_roles)
    quorum_suffix = f" on {', '.join(map(shown, quorum))}" if clients and quorum else ""
    return f"{where}, node {config.node_id}: {roles}{quorum_suffix}"


def shown(sock: socket.socket) -> str:
    """HOST:PORT of a bound socket."""
    return str(Address(*sock.getsockname()[:2]))


def own_address(config: BrokerConfig, clients: Sequence[socket.socket]) -> str:
    """Return the HOST:PORT at which a node reaches itself without TLS and SASL, or '' if there is none. The
    inter-broker listener is preferred."""
    pairs = config.properties.get("listener.security.protocol.map", "").upper().replace(" ", "").split(",")
    protocols = dict(pair.partition(":")[::2] for pair in pairs)
    plain = {
        listener.name: sock.getsockname()[:2]
        for listener, sock in zip(config.listeners, clients, strict=True)
        if protocols.get(listener.name, listener.name) == "PLAINTEXT"
    }
    if not plain:
        return ""
    preferred = config.properties.get("inter.broker.listener.name", "").upper()
    host, port = plain.get(preferred) or next(iter(plain.values()))
    return str(Address({"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host), port))
