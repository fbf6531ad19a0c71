"""This module declares the protocol that lists what the watchdog may use of its node (see `services.py`)."""

from typing import Any, Protocol

from odradek.core.cluster.ports import ClusterServices
from odradek.core.connections.session import Session
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.types import ConnId


class WatchdogServices(ClusterServices, Protocol):
    """What is needed to check a node and its peers, and to end its roles."""

    sessions: dict[ConnId, Session]
    connections_turned_away: int
    coordinators: dict[str, ShardHosts[Any]]

    @property
    def metadata(self) -> MetadataLog: ...
