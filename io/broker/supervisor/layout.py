"""This module derives the settings of all nodes of a machine from the settings of its first node.

Invariant: only the first node can be a controller, so a machine has one vote at most.  The id, ports and directory of a
node do not depend on the number of nodes.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from odradek.core.config.address import Address
from odradek.core.config.broker import SINGLE_NODE_DEFAULTS
from odradek.core.config.node import BROKER_ROLE, WILDCARD_HOSTS, Listener
from odradek.core.config.operating import http_address
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import BrokerConfig, parse_broker
from odradek.io.broker.startup.addresses import reachable
from odradek.io.broker.storage.files import NODES

ID_STEP = 1000
CONTROLLER = "CONTROLLER"
PROTOCOL_MAP = "listener.security.protocol.map"

FreePort = Callable[[], int]


class NodeSettings(NamedTuple):
    """The settings of one node, as text and parsed."""

    properties: dict[str, str]
    config: BrokerConfig

    @property
    def address(self) -> str:
        """The advertised HOST:PORT of the node's first listener, for clients."""
        first = self.config.listeners[0]
        advertised = next(listener for listener in self.config.advertised_listeners if listener.name == first.name)
        return str(Address(advertised.host, advertised.port))


def layout(properties: Mapping[str, str], count: int, port_step: int, free_port: FreePort) -> list[NodeSettings]:
    """Derive the settings of `count` nodes from the properties of the first node. Raises `ConfigError`.

    Each port 0 is replaced by a port from `free_port`, so that a node keeps its address when it is restarted.
    """
    config = parse_broker(properties)
    if BROKER_ROLE not in config.process_roles:
        raise ConfigError("process.roles", "a node that is only a controller needs one core: run it with odradek serve")
    if config.node_id >= ID_STEP:
        raise ConfigError(
            "node.id", f"{config.node_id} is too large: the first node of a machine has 0 to {ID_STEP - 1}"
        )
    shared = {"broker.machine": str(config.node_id), "broker.rack": f"machine-{config.node_id}", **properties}
    for synonym in ("broker.id", "log.dir"):
        shared.pop(synonym, None)
    if config.alone:
        config, quorum = _own_quorum(config, properties, free_port)
        shared = SINGLE_NODE_DEFAULTS | shared | quorum
    texts = [shared | _own_settings(config, number, port_step, free_port) for number in range(count)]
    nodes = [NodeSettings(text, parse_broker(text)) for text in texts]
    _check_ports([node.config for node in nodes])
    return nodes


def _own_quorum(
    config: BrokerConfig, properties: Mapping[str, str], free_port: FreePort
) -> tuple[BrokerConfig, dict[str, str]]:
    """Configure the metadata quorum for the case that all nodes of the cluster run on this host. Returns the first
    node's configuration with a controller listener, and the settings by which the other nodes find that listener."""
    added = {}
    listeners = config.controller_listeners
    if not listeners:
        _require_unsecured(config, properties)
        last = max(listener.port for listener in config.listeners)
        listeners = (Listener(CONTROLLER, "127.0.0.1", _moved(last, 1, free_port)),)
        added["controller.listener.names"] = CONTROLLER
        if properties.get(PROTOCOL_MAP):
            added[PROTOCOL_MAP] = f"{properties[PROTOCOL_MAP]},{CONTROLLER}:PLAINTEXT"
    listeners = tuple(listener._replace(port=listener.port or free_port()) for listener in listeners)
    if not config.controller_quorum_voters and not config.controller_quorum_bootstrap_servers:
        _, host, port = (config.advertised_controller_listeners or listeners)[0]
        added["controller.quorum.bootstrap.servers"] = str(
            Address("localhost" if host in WILDCARD_HOSTS else host, port)
        )
    return config._replace(controller_listeners=listeners), added


def _require_unsecured(config: BrokerConfig, properties: Mapping[str, str]) -> None:
    """Raise `ConfigError` if the node uses TLS, SASL or ACLs: a controller listener without authentication must not be
    added to such a node."""
    if properties.get("authorizer.class.name") or config.secured:
        raise ConfigError(
            "controller.listener.names",
            "with TLS, SASL or ACLs, choose how the nodes reach their controller: add a listener, and name it here",
        )


def _own_settings(first: BrokerConfig, number: int, port_step: int, free_port: FreePort) -> dict[str, str]:
    node_id, shift = first.node_id + number * ID_STEP, number * port_step
    opened = [configured._replace(port=_moved(configured.port, shift, free_port)) for configured in first.listeners]
    advertised = {bound.name: bound for bound in opened}
    for configured_listener in first.advertised_listeners:
        port = (
            _moved(configured_listener.port, shift, free_port)
            if configured_listener.port
            else advertised[configured_listener.name].port
        )
        advertised[configured_listener.name] = configured_listener._replace(port=port)
    for name, listener in advertised.items():
        advertised[name] = listener._replace(host=reachable(listener, canonical=not first.alone))
    own = {"node.id": str(node_id), "log.dirs": first.log_dirs[0]}
    if number == 0:
        opened += first.controller_listeners
        advertised |= {listener.name: listener for listener in first.advertised_controller_listeners}
    else:
        own |= {"process.roles": BROKER_ROLE, "log.dirs": os.path.join(first.log_dirs[0], NODES, str(node_id))}
    if first.http_listener:
        host, port = http_address(first.http_listener)
        own["http.listener"] = str(Address(host, _moved(port, shift, free_port)))
    return own | {"listeners": _listed(opened), "advertised.listeners": _listed(advertised.values())}


def _moved(port: int, shift: int, free_port: FreePort) -> int:
    if port and port + shift > 65_535:
        raise ConfigError("listeners", f"port {port} + {shift} is above 65535: use a lower port, or --port-step")
    return port + shift if port else free_port()


def _check_ports(configs: list[BrokerConfig]) -> None:
    users: dict[int, int] = {}
    for config in configs:
        ports = [listener.port for listener in (*config.listeners, *config.controller_listeners)]
        for port in ports + ([http_address(config.http_listener)[1]] if config.http_listener else []):
            if users.setdefault(port, config.node_id) != config.node_id:
                why = f"nodes {users[port]} and {config.node_id} would both use port {port}: choose another --port-step"
                raise ConfigError("listeners", why)


def _listed(listeners: Iterable[Listener]) -> str:
    return ",".join(f"{listener.name}://{Address(listener.host, listener.port)}" for listener in listeners)
