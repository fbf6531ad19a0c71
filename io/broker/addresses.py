"""This module derives the addresses that a node advertises and prints, from its bound sockets and the host name."""

import socket
from collections.abc import Sequence
from functools import cache

from odradek.core.config.address import Address, why_invalid_host
from odradek.core.config.node import WILDCARD_HOSTS, Listener
from odradek.core.config.values import BrokerConfig
from odradek.core.raft.voters import Endpoint, Endpoints

LOCAL_NAMES = ("localhost", "localhost4", "localhost6", "ip6-localhost")


def reachable(listener: Listener, *, canonical: bool) -> str:
    """Return the host name under which clients can reach a listener: its configured host, or this machine's name if it
    listens on a wildcard address. A node of a cluster uses the `canonical` name; a single node does not, because its
    start would wait for the resolver."""
    if listener.host not in WILDCARD_HOSTS:
        return listener.host
    return canonical_name(socket.gethostname()) if canonical else socket.gethostname()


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


def _ip_addresses(name: str) -> list[str]:
    """Look up the addresses of a name. As in Java, those of IPv4 come first."""
    try:
        entries = socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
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
    """Return `config` with its listeners and advertised listeners completed from the addresses and ports to which these
    sockets are bound.

    A node that runs alone advertises the host name in `listeners`, because a certificate may be issued for that name.
    If there is no host name, it advertises the address that the client connected to. A node of a cluster always
    advertises the same address as the other nodes report for it, because clients that get two addresses for one broker
    would switch back and forth.
    """
    config = _with_address_of_fixed_voter(config)
    listeners, controllers = (
        _bound_listeners(config, config.listeners, clients),
        _bound_listeners(config, config.controller_listeners, quorum),
    )
    named = [
        listener.name for listener in config.listeners if "listeners" in config.properties and _is_name(listener.host)
    ]
    advertised = {listener.name: listener for listener in listeners if listener.name in named or not config.alone}
    advertised |= {listener.name: listener for listener in _completed(config, config.advertised_listeners, listeners)}
    return config._replace(
        listeners=listeners,
        controller_listeners=controllers,
        advertised_listeners=tuple(advertised.values()),
        advertised_controller_listeners=_completed(config, config.advertised_controller_listeners, controllers),
    )


def _with_address_of_fixed_voter(config: BrokerConfig) -> BrokerConfig:
    """Let a fixed voter whose controller listener has no host advertise its entry in `controller.quorum.voters`. The
    other nodes reach it there, and may not know its machine's name (KAFKA-20380)."""
    entries = [voter for voter in config.controller_quorum_voters if voter.id == config.node_id]
    if not entries or not config.controller_listeners or config.advertised_controller_listeners:
        return config
    first, *others = config.controller_listeners
    if first.host not in WILDCARD_HOSTS or config.alone:
        return config
    own = Listener(first.name, entries[0].host, entries[0].port)
    return config._replace(advertised_controller_listeners=(own, *others))


def _is_name(host: str) -> bool:
    """Whether the host is neither empty nor an IP address."""
    return ":" not in host and bool(host.strip("0123456789."))


def _completed(
    config: BrokerConfig, advertised: Sequence[Listener], opened: Sequence[Listener]
) -> tuple[Listener, ...]:
    """Return the advertised listeners with their blanks filled in. An empty host becomes this machine's name, and port
    0 becomes the port that the listener was bound to."""
    ports = {listener.name: listener.port for listener in opened}
    return tuple(
        Listener(listener.name, reachable(listener, canonical=not config.alone), listener.port or ports[listener.name])
        for listener in advertised
    )


def _bound_listeners(
    config: BrokerConfig, listeners: Sequence[Listener], sockets: Sequence[socket.socket]
) -> tuple[Listener, ...]:
    """Return the listeners with the ports of their sockets. No name is looked up for a listener that has an entry in
    `advertised.listeners`, because only that entry is passed on."""
    advertised = [listener.name for listener in (*config.advertised_listeners, *config.advertised_controller_listeners)]
    bound = []
    for listener, sock in zip(listeners, sockets, strict=True):
        host = reachable(listener, canonical=not config.alone and listener.name not in advertised)
        if config.alone and listener.host in WILDCARD_HOSTS:
            host = _as_in_quorum(config, host)
        bound.append(Listener(listener.name, host, sock.getsockname()[1]))
    return tuple(bound)


def _as_in_quorum(config: BrokerConfig, host_name: str) -> str:
    """Return the full name of this machine if the settings of the quorum have it, and otherwise its host name.

    Brokers may join a node whose settings name no other node, and they pass on the name with which it has registered.
    Such a node looks up no name, but the name at which they reach its controller needs no look-up.
    """
    own = (*config.controller_quorum_voters, *config.advertised_controller_listeners, *config.controller_listeners)
    return next((host for _, host, _ in own if host.startswith(f"{host_name}.")), host_name)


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
