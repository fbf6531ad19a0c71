"""The addresses that a node advertises, from its settings, the ports that it has bound, and its machine's names.

The drivers look up those names, and pass them in as a `MachineNames`.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from odradek.core.config.node import LOCAL_HOSTS, WILDCARD_HOSTS, Listener
from odradek.core.config.values import BrokerConfig


class MachineNames(NamedTuple):
    """The names of the machine on which a node runs. They are functions, because a look-up may take long."""

    host_name: Callable[[], str]
    canonical_name: Callable[[], str]

    def reachable(self, listener: Listener, *, canonical: bool) -> str:
        """Return the host name under which clients can reach a listener: its configured host, or this machine's name if
        it listens on a wildcard address. A node of a cluster uses the `canonical` name; a single node does not, because
        its start would wait for the resolver."""
        if listener.host not in WILDCARD_HOSTS:
            return listener.host
        return self.canonical_name() if canonical else self.host_name()


def with_addresses(
    config: BrokerConfig, machine: MachineNames, client_ports: Sequence[int], quorum_ports: Sequence[int]
) -> BrokerConfig:
    """Return `config` with its listeners and advertised listeners completed from the names of its machine, and from the
    ports to which its listeners are bound.

    A node that runs alone advertises the host name in `listeners`, because a certificate may be issued for that name.
    If there is no host name, it advertises the address that the client connected to. A node of a cluster always
    advertises the same address as the other nodes report for it, because clients that get two addresses for one broker
    would switch back and forth.
    """
    config = _with_address_of_fixed_voter(config)
    listeners, controllers = (
        _bound_listeners(config, machine, config.listeners, client_ports),
        _bound_listeners(config, machine, config.controller_listeners, quorum_ports),
    )
    named = [
        listener.name for listener in config.listeners if "listeners" in config.properties and _is_name(listener.host)
    ]
    advertised = {listener.name: listener for listener in listeners if listener.name in named or not config.alone}
    configured = _completed(config, machine, config.advertised_listeners, listeners)
    advertised |= {listener.name: listener for listener in configured}
    return config._replace(
        listeners=listeners,
        controller_listeners=controllers,
        advertised_listeners=tuple(advertised.values()),
        advertised_controller_listeners=_completed(
            config, machine, config.advertised_controller_listeners, controllers
        ),
    )


def _with_address_of_fixed_voter(config: BrokerConfig) -> BrokerConfig:
    """Let a fixed voter whose controller listener has no host advertise its entry in `controller.quorum.voters`. The
    other nodes reach it there, and may not know its machine's name (KAFKA-20380).

    So does a sole voter, because its brokers take its address from the metadata log. An entry such as `localhost` is of
    no use to them, so that voter advertises its machine's name.
    """
    entries = [voter for voter in config.controller_quorum_voters if voter.id == config.node_id]
    if not entries or not config.controller_listeners or config.advertised_controller_listeners:
        return config
    first, *others = config.controller_listeners
    if first.host not in WILDCARD_HOSTS or (config.alone and entries[0].host in LOCAL_HOSTS):
        return config
    own = Listener(first.name, entries[0].host, entries[0].port)
    return config._replace(advertised_controller_listeners=(own, *others))


def _is_name(host: str) -> bool:
    """Whether the host is neither empty nor an IP address."""
    return ":" not in host and bool(host.strip("0123456789."))


def _completed(
    config: BrokerConfig, machine: MachineNames, advertised: Sequence[Listener], opened: Sequence[Listener]
) -> tuple[Listener, ...]:
    """Return the advertised listeners with their blanks filled in. An empty host becomes this machine's name, and port
    0 becomes the port that the listener was bound to."""
    ports = {listener.name: listener.port for listener in opened}
    return tuple(
        Listener(
            listener.name,
            machine.reachable(listener, canonical=not config.alone),
            listener.port or ports[listener.name],
        )
        for listener in advertised
    )


def _bound_listeners(
    config: BrokerConfig, machine: MachineNames, listeners: Sequence[Listener], ports: Sequence[int]
) -> tuple[Listener, ...]:
    """Return the listeners with their bound ports. No name is looked up for a listener that has an entry in
    `advertised.listeners`, because only that entry is passed on."""
    advertised = [listener.name for listener in (*config.advertised_listeners, *config.advertised_controller_listeners)]
    bound = []
    for listener, port in zip(listeners, ports, strict=True):
        host = machine.reachable(listener, canonical=not config.alone and listener.name not in advertised)
        if config.alone and listener.host in WILDCARD_HOSTS:
            host = _as_in_quorum(config, host)
        bound.append(Listener(listener.name, host, port))
    return tuple(bound)


def _as_in_quorum(config: BrokerConfig, host_name: str) -> str:
    """Return the full name of this machine if the settings of the quorum have it, and otherwise its host name.

    Brokers may join a node whose settings name no other node, and they pass on the name with which it has registered.
    Such a node looks up no name, but the name at which they reach its controller needs no look-up.
    """
    own = (*config.controller_quorum_voters, *config.advertised_controller_listeners, *config.controller_listeners)
    return next((host for _, host, _ in own if host.startswith(f"{host_name}.")), host_name)
