"""This module counts the connections of clients, and compares them with `max.connections` and its relatives.

As in Kafka, a listener that is meant for nodes is *protected*: `max.connections` does not apply to it. Its connections
are also counted apart for `max.connections.per.ip`. The limit of the listener itself, and the built-in limits, apply
everywhere. An explicit limit raises the built-in one, as far as the limit on open files allows.

Invariant: a connection is uncounted exactly as it was counted, even if the settings have changed since.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.config.access import CONNECTION_RATE, MAX_CONNECTIONS, limits_by_listener
from odradek.core.config.connections import OVERRIDES, limits_by_address
from odradek.core.config.setting import INT_MAX
from odradek.core.config.values import BrokerConfig
from odradek.core.connections.ports import AcceptorServices
from odradek.core.connections.session import Session
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.controller.state.ports import ImageServices

UNPROTECTED: Final = ""
"""The pool in which the connections of all unprotected listeners are counted. A protected listener is its own pool."""

PER_ADDRESS: Final = "max.connections.per.ip"
OPEN_FILES: Final = "ulimit -n"
"""What an operator must raise if the limit on open files allows no further client."""


class ReachedLimit(NamedTuple):
    """A limit that allows no further client. It counts the connections with its `pool`, `listener` and `host`, where
    None stands for any."""

    setting: str
    """The setting that raises the limit."""
    connections_max: int
    pool: str | None = None
    listener: str | None = None
    host: str | None = None


class ClientLimits:
    """The limits on the number of client connections of one node. They may change while the node runs."""

    def __init__(self, broker: AcceptorServices) -> None:
        self._broker = broker
        self._pools: dict[Session, str] = {}
        """The pool of each counted connection."""
        self._by_pool: dict[str, int] = {}
        self._by_pool_and_host: dict[tuple[str, str], int] = {}
        self._by_listener: dict[str, int] = {}
        self._config: BrokerConfig | None = None
        """The settings from which the next fields were computed."""
        self._node_max = 0
        """The limit on the connections of clients to all listeners together."""
        self._host_max = 0
        """The built-in limit of an address that has no override."""
        self._max_by_listener: Mapping[str, int] = {}
        self._has_dynamic_limit = False

    @property
    def has_peers(self) -> bool:
        """Whether the cluster has other nodes."""
        return not self._broker.metadata.is_alone

    @property
    def has_dynamic_limit(self) -> bool:
        """Whether the metadata limits the number or the rate of connections. No change of a file can undo that."""
        self._apply_settings()
        return self._has_dynamic_limit

    def is_used_by_nodes(self, listener: str) -> bool:
        """Whether other nodes connect to this listener."""
        config = self._broker.config
        is_between_brokers = listener == config.inter_broker_listener_name and self.has_peers
        return is_between_brokers or listener in config.controller_listener_names

    def is_protected(self, listener: str) -> bool:
        """Whether this is a controller listener, or the inter-broker listener of a node that has another listener for
        clients."""
        config = self._broker.config
        has_alternative = len(config.listeners) > 1 or listener in config.controller_listener_names
        return has_alternative and self.is_used_by_nodes(listener)

    def reached(self, listener: str, host: str) -> ReachedLimit | None:
        """Return a limit that a further client would exceed, if there is one."""
        self._apply_settings()
        config = self._broker.config
        pool = self._pool_of(listener)
        if pool == UNPROTECTED and self._by_pool.get(pool, 0) >= config.max_connections:
            return ReachedLimit(MAX_CONNECTIONS.name, config.max_connections, pool=pool)
        listener_max = self._max_by_listener.get(listener, INT_MAX)
        if self._by_listener.get(listener, 0) >= listener_max:
            name = f"listener.name.{listener.lower()}.{MAX_CONNECTIONS.name}"
            return ReachedLimit(name, listener_max, listener=listener)
        overrides = limits_by_address(config.max_connections_per_ip_overrides)
        host_max = overrides.get(host, config.max_connections_per_ip)
        if self._by_pool_and_host.get((pool, host), 0) >= host_max:
            return ReachedLimit(OVERRIDES.name if host in overrides else PER_ADDRESS, host_max, pool=pool, host=host)
        if len(self._pools) >= self._node_max:
            is_ceiling = self._node_max >= self._broker.limits.connections_ceiling
            return ReachedLimit(OPEN_FILES if is_ceiling else MAX_CONNECTIONS.name, self._node_max)
        if host not in overrides and self._broker.connections_by_host.get(host, 0) >= self._host_max:
            return ReachedLimit(PER_ADDRESS, self._host_max, host=host)
        return None

    def counts(self, session: Session, limit: ReachedLimit) -> bool:
        """Whether this connection is one of those that have reached the limit."""
        return (
            session in self._pools
            and limit.pool in (None, self._pools[session])
            and limit.listener in (None, session.listener)
            and limit.host in (None, session.peer[0])
        )

    def add(self, session: Session) -> None:
        """Count a connection as a client's."""
        assert session not in self._pools
        self._pools[session] = self._pool_of(session.listener)
        self._count(session, 1)

    def discard(self, session: Session) -> None:
        """Stop counting a connection, if it is counted."""
        if session in self._pools:
            self._count(session, -1)
            del self._pools[session]

    def _pool_of(self, listener: str) -> str:
        return listener if self.is_protected(listener) else UNPROTECTED

    def _count(self, session: Session, change: int) -> None:
        pool = self._pools[session]
        _change(self._by_pool, pool, change)
        _change(self._by_pool_and_host, (pool, session.peer[0]), change)
        _change(self._by_listener, session.listener, change)
        _change(self._broker.connections_by_host, session.peer[0], change)

    def _apply_settings(self) -> None:
        config = self._broker.config
        if config is self._config:
            return
        limits = self._broker.limits
        dynamic = _dynamic_settings(self._broker)
        self._config = config
        self._node_max = node_connections_max(self._broker)
        if PER_ADDRESS in config.properties or PER_ADDRESS in dynamic:
            self._host_max = self._node_max
        else:
            self._host_max = limits.connections_per_host * self._node_max // limits.connections_max
        self._max_by_listener = limits_by_listener(MAX_CONNECTIONS, (config.properties, dynamic))
        self._has_dynamic_limit = any(MAX_CONNECTIONS.name in name or CONNECTION_RATE.name in name for name in dynamic)


def node_connections_max(broker: ImageServices) -> int:
    """Return the limit on the connections of clients to all listeners together: the built-in one, or the largest
    explicit `max.connections` of the node or of a listener."""
    config = broker.config
    limits = broker.limits
    layers = (config.properties, _dynamic_settings(broker))
    explicit = list(limits_by_listener(MAX_CONNECTIONS, layers).values())
    if any(MAX_CONNECTIONS.name in layer for layer in layers):
        explicit.append(config.max_connections)
    return max(limits.connections_max, min(max(explicit, default=0), limits.connections_ceiling))


def _dynamic_settings(broker: ImageServices) -> dict[str, str]:
    settings = broker.metadata.image.settings
    return {**settings(BROKER_RESOURCE, ""), **settings(BROKER_RESOURCE, str(broker.config.node_id))}


def _change[Key](counts: dict[Key, int], key: Key, change: int) -> None:
    counts[key] = counts.get(key, 0) + change
    if not counts[key]:
        del counts[key]
