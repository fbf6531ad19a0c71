"""This module parses and validates the topology of a node: its roles, its listeners, and the quorum.

The rules are those of Kafka's `KafkaConfig`.  Whether an address can be reached is not checked.

Invariant: the `NodeTopology` that `parse_topology` returns is consistent: every role has its listener, and every node
has a quorum.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from odradek.core.config.address import Address, parse_address, why_invalid_host, without_login, without_protocol
from odradek.core.config.setting import INT_MAX, ConfigError, Value, shown

BROKER_ROLE: Final = "broker"
CONTROLLER_ROLE: Final = "controller"
PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
WILDCARD_HOSTS: Final = ("", "0.0.0.0", "::")
"""Hosts that mean every address.  A node can listen on them, but clients cannot connect to them."""

_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


class Listener(NamedTuple):
    """The name and address of a listener. An empty host is every address, and port 0 is any free port.

    In an advertised listener they stand for the name of the machine and for the port that the listener got: the driver
    fills these in.
    """

    name: str
    host: str
    port: int


class QuorumVoter(NamedTuple):
    """A voter of the controller quorum, with the address at which the other nodes reach it."""

    id: int
    host: str
    port: int


class NodeTopology(NamedTuple):
    """The topology of a node is its listeners, and the voters or bootstrap servers through which it finds the
    controller quorum. `BrokerConfig` explains the fields."""

    listeners: tuple[Listener, ...]
    advertised_listeners: tuple[Listener, ...]
    controller_listeners: tuple[Listener, ...]
    advertised_controller_listeners: tuple[Listener, ...]
    controller_listener_names: tuple[str, ...]
    inter_broker_listener_name: str
    controller_quorum_voters: tuple[QuorumVoter, ...]
    controller_quorum_bootstrap_servers: tuple[tuple[str, int], ...]
    alone: bool
    secured: Mapping[str, str]


def parse_topology(node_id: int, values: Mapping[str, Value]) -> NodeTopology:
    """Read the settings of roles, listeners and the quorum, and check that they agree. Raises `ConfigError`."""
    roles = _texts(values["process.roles"])
    names = tuple(name.upper() for name in _texts(values["controller.listener.names"]))
    opened = _listeners("listeners", values)
    advertised = _listeners("advertised.listeners", values)
    voters = _voters(values)
    servers = tuple(
        _address("controller.quorum.bootstrap.servers", text, text, "host:port")
        for text in _texts(values["controller.quorum.bootstrap.servers"])
    )
    secured = _secured(values, opened, names)
    # As in Kafka, a node with one role may have the advertised listeners of both: its peers share the file.
    opened_names = [listener.name for listener in opened]
    advertised = [
        listener
        for listener in advertised
        if listener.name in opened_names or (BROKER_ROLE in roles and listener.name not in names)
    ]
    _check_advertised(advertised, opened)
    if not roles:
        raise ConfigError("process.roles", "set it to broker, controller, or both")

    clients = tuple(listener for listener in opened if listener.name not in names)
    quorum = tuple(listener for name in names for listener in opened if listener.name == name)
    quorum_advertised = tuple(listener for name in names for listener in advertised if listener.name == name)
    alone = CONTROLLER_ROLE in roles and _alone(node_id, voters, servers, (*quorum, *quorum_advertised))
    if BROKER_ROLE not in roles:
        _check_controller_only(clients)
    elif not clients:
        raise ConfigError("listeners", "there is no listener for clients; add one, for example PLAINTEXT://:9092")
    if len(roles) == 1 and not voters and not servers:
        raise ConfigError(
            "process.roles",
            f"a node that is only a {roles[0]} must know the quorum: set controller.quorum.bootstrap.servers or "
            "controller.quorum.voters",
        )
    if CONTROLLER_ROLE in roles:
        _check_controller(node_id, voters, names, quorum, alone)
    else:
        _check_broker_only(node_id, voters, names, quorum)
    between = _inter_broker_listener(values, clients, alone, secured) if BROKER_ROLE in roles else ""
    return NodeTopology(
        clients, tuple(listener for listener in advertised if listener.name not in names), quorum, quorum_advertised,
        names, between, voters, servers, alone, secured,
    )  # fmt: skip


def controller_listeners(values: Mapping[str, Value]) -> tuple[list[Listener], list[Listener]]:
    """Return the controller listeners that a node opens, and those that it advertises. Unlike `parse_topology`, this
    needs neither their protocols nor the quorum. Raises `ConfigError`."""
    names = [name.upper() for name in _texts(values["controller.listener.names"])]
    opened = [entry for name in names for entry in _listeners("listeners", values) if entry.name == name]
    advertised = [entry for entry in _listeners("advertised.listeners", values) if entry.name in names]
    _check_controller(0, (), names, opened, alone=False)
    _check_advertised(advertised, opened)
    return opened, advertised


def protocol_code(secured: Mapping[str, str], listener: Listener) -> int:
    """Return the number that stands for a listener's security protocol in the cluster metadata. `secured` has the
    protocol of each listener that is not PLAINTEXT."""
    return PROTOCOLS.index(secured.get(listener.name, "PLAINTEXT"))


def listener_name(text: str) -> str:
    """The name in `NAME://host:port` or `NAME:PROTOCOL`."""
    return text.partition(":")[0].strip().upper()


def protocols_named(properties: Mapping[str, str]) -> dict[str, str]:
    """The security protocol of each listener that the node opens or connects to. `properties` need not be validated
    yet."""
    mapped = dict(_pairs(properties.get("listener.security.protocol.map", "")))
    names = (*_names(properties, "listeners"), *_names(properties, "controller.listener.names"))
    return {name: mapped.get(name, name if name in PROTOCOLS else "PLAINTEXT") for name in names}


def first_beside_secured(properties: Mapping[str, str]) -> str:
    """Return the name of the first client listener if at least one client listener uses TLS or SASL; otherwise "".

    The inter-broker listener is chosen only if there is no other client listener. `properties` need not be validated
    yet.
    """
    protocols, quorum = protocols_named(properties), _names(properties, "controller.listener.names")
    names = [name for name in protocols if name not in quorum]
    if not any(protocols[name] in PROTOCOLS[1:] for name in names):
        return ""
    return min(names, key=lambda name: name in _names(properties, "inter.broker.listener.name"))


# Reading --------------------------------------------------------------------------------------------------------------


def _names(properties: Mapping[str, str], setting: str) -> list[str]:
    return [listener_name(entry) for entry in properties.get(setting, "").split(",") if entry.strip()]


def _pairs(text: str) -> list[tuple[str, str]]:
    """Parse `NAME:PROTOCOL,…` into upper-case (name, protocol) pairs. Whitespace and empty entries are ignored."""
    entries = (entry.rpartition(":") for entry in text.upper().split(",") if entry.strip())
    return [(name.strip(), protocol.strip()) for name, _, protocol in entries]


def _texts(value: Value) -> tuple[str, ...]:
    return value if isinstance(value, tuple) else ()


def _address(setting: str, text: str, whole: str, form: str) -> Address:
    """Parse `text` as an address to connect to; an empty host is this machine. `whole` is the list element that
    contains it, for the error message."""
    address = parse_address(without_protocol(text))
    if address is None or not address.port or (address.host and address.host in WILDCARD_HOSTS):
        raise ConfigError(setting, f"'{shown(without_login(whole))}' is not {form} of a node that can be connected to")
    if why := why_invalid_host(address.host):
        raise ConfigError(setting, why)
    return Address(address.host or "localhost", address.port)


def _voters(values: Mapping[str, Value]) -> tuple[QuorumVoter, ...]:
    name = "controller.quorum.voters"
    return parse_voters(name, _texts(values[name]))


def parse_voters(name: str, texts: Iterable[str]) -> tuple[QuorumVoter, ...]:
    """Parse voters of the form ID@HOST:PORT. Raises `ConfigError` for the setting or option `name`."""
    voters: dict[int, QuorumVoter] = {}
    for text in texts:
        number, at, address = text.partition("@")
        if not (at and number.isascii() and number.isdigit() and int(number[:11]) <= INT_MAX):
            raise ConfigError(name, f"'{shown(text)}' is not id@host:port")
        if int(number) in voters:
            raise ConfigError(name, f"node {int(number)} is listed twice")
        voters[int(number)] = QuorumVoter(int(number), *_address(name, address, text, "id@host:port"))
    return tuple(voters[number] for number in sorted(voters))


def _listeners(setting: str, values: Mapping[str, Value]) -> list[Listener]:
    listeners: list[Listener] = []
    for text in _texts(values[setting]):
        name, slashes, address = text.partition("://")
        parsed = parse_address(address)
        if not (slashes and name and parsed):
            raise ConfigError(setting, f"'{shown(without_login(text))}' is not NAME://host:port")
        if why := why_invalid_host(parsed.host):
            raise ConfigError(setting, why)
        listener = Listener(name.upper(), *parsed)
        if any(other.name == listener.name for other in listeners):
            raise ConfigError(setting, f"each listener needs its own name; {listener.name} is used twice")
        if setting == "listeners" and listener.port and any(other[1:] == listener[1:] for other in listeners):
            raise ConfigError(setting, f"each listener needs its own port; {listener.port} is used twice")
        listeners.append(listener)
    return listeners


# Checking -------------------------------------------------------------------------------------------------------------


def _secured(values: Mapping[str, Value], opened: list[Listener], quorum: tuple[str, ...]) -> dict[str, str]:
    """Return the security protocol of each listener that is not PLAINTEXT, including the listeners of other nodes. As
    in Kafka, a controller listener defaults to PLAINTEXT only if all other listeners are PLAINTEXT."""
    setting = "listener.security.protocol.map"
    protocols: dict[str, str] = {}
    for name, protocol in _pairs(str(values[setting] or "")):
        if not name or protocol not in PROTOCOLS:
            raise ConfigError(setting, f"'{shown(f'{name}:{protocol}'.lstrip(':'))}' is not NAME:PROTOCOL")
        protocols[name] = protocol
    used = [*(entry.name for entry in opened), *quorum]
    if not protocols:
        protocols = {} if any(name in PROTOCOLS[1:] for name in used) else dict.fromkeys(quorum, "PLAINTEXT")
        protocols |= {name: name for name in PROTOCOLS}
    for name in used:
        if name not in protocols:
            quorum_too = (
                "" if name in quorum else ", or add it to controller.listener.names if it belongs to the quorum"
            )
            raise ConfigError(
                setting, f"listener {name} has no protocol: add {name}:PLAINTEXT (or SSL, SASL_SSL){quorum_too}"
            )
    secured = {name: protocols[name] for name in used if protocols[name] != "PLAINTEXT"}
    ports = [entry.port for entry in opened]
    for listener in opened:
        if listener.name in secured and listener.port and ports.count(listener.port) > 1:
            raise ConfigError(
                "listeners", f"{listener.name} has TLS or SASL, and needs its own port; {listener.port} is used twice"
            )
    return secured


def _check_advertised(advertised: Iterable[Listener], opened: Iterable[Listener]) -> None:
    known = [listener.name for listener in opened]
    for entry in advertised:
        if entry.name not in known:
            raise ConfigError("advertised.listeners", f"{entry.name} is not one of the listeners ({', '.join(known)})")
        if entry.host and entry.host in WILDCARD_HOSTS:
            raise ConfigError("advertised.listeners", f"{entry.name} must name an address that clients can connect to")


def _alone(
    node_id: int, voters: Iterable[QuorumVoter], servers: Iterable[tuple[str, int]], quorum: Iterable[Listener]
) -> bool:
    """Whether the settings of the quorum name only this node."""
    own = [
        (host, listener.port)
        for listener in quorum
        for host in (listener.host, *(_LOOPBACK if listener.host in LOCAL_HOSTS else ()))
    ]
    return all(voter.id == node_id for voter in voters) and all(server in own for server in servers)


LOCAL_HOSTS: Final = (*WILDCARD_HOSTS, *_LOOPBACK)
"""The hosts that stand for whichever machine uses them."""


def _check_controller(
    node_id: int, voters: Iterable[QuorumVoter], names: Iterable[str], quorum: Iterable[Listener], alone: bool
) -> None:
    ids = [voter.id for voter in voters]
    if ids and node_id not in ids:
        raise ConfigError(
            "controller.quorum.voters",
            f"this node ({node_id}) is a controller, but not among the voters ({', '.join(map(str, ids))}): add it, or "
            "set process.roles=broker",
        )
    opened = [listener.name for listener in quorum]
    missing = [name for name in names if name not in opened]
    if missing:
        raise ConfigError("controller.listener.names", f"{missing[0]} is not one of the listeners; add it there")
    if not opened and not alone:
        raise ConfigError(
            "controller.listener.names",
            "one of several controllers needs a listener for the others: add one to listeners, for example "
            "CONTROLLER://:9093, and name it here",
        )


def _check_controller_only(clients: tuple[Listener, ...]) -> None:
    if clients:
        raise ConfigError(
            "listeners",
            f"{clients[0].name} is a listener for clients, but this node is only a controller: name it in "
            "controller.listener.names, or remove it",
        )


def _check_broker_only(
    node_id: int, voters: Iterable[QuorumVoter], names: Iterable[str], quorum: tuple[Listener, ...]
) -> None:
    if any(voter.id == node_id for voter in voters):
        raise ConfigError(
            "controller.quorum.voters",
            f"this node ({node_id}) is only a broker and cannot vote: remove it, or set "
            "process.roles=broker,controller",
        )
    if not names:
        raise ConfigError("controller.listener.names", "name the listener of the controllers, for example CONTROLLER")
    if quorum:
        raise ConfigError(
            "controller.listener.names",
            f"{quorum[0].name} is a listener of the controllers, but this node is only a broker: "
            "remove it from listeners",
        )


def _inter_broker_listener(
    values: Mapping[str, Value], clients: tuple[Listener, ...], alone: bool, secured: Mapping[str, str]
) -> str:
    """The name of the inter-broker listener."""
    known = [listener.name for listener in clients]
    setting = "inter.broker.listener.name"
    named, protocol = values[setting], str(values["security.inter.broker.protocol"] or "").upper()
    if protocol:
        known = [name for name in known if secured.get(name, "PLAINTEXT") == protocol]
        if not known:
            raise ConfigError("security.inter.broker.protocol", f"no listener has the protocol {shown(protocol)}")
        named = named or (protocol if protocol in known else None)
    if named is not None:
        if str(named).upper() not in known:
            raise ConfigError(setting, f"{named} is not one of the listeners for clients ({', '.join(known)})")
        return str(named).upper()
    if "PLAINTEXT" in known:
        return "PLAINTEXT"
    if len(known) > 1 and not alone:
        raise ConfigError(setting, f"choose the listener that brokers use among themselves: {', '.join(known)}")
    return known[0]
