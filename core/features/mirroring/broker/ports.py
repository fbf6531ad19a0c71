"""This protocol is the view of the node for the machines of mirrored replicas (see `core/services.py`)."""

from typing import Protocol

from odradek.core.cluster.ports import ClusterServices
from odradek.core.features.feature import FeatureServices
from odradek.core.replica.leader import Leader


class MirroringServices(ClusterServices, FeatureServices, Protocol):
    """All that mirrored replicas may use of a node.  Only the request handlers get the whole `Broker`."""

    def leader_of(self, name: str, index: int) -> Leader:
        """The leader of a partition, which must be on this node.  Raises `Refused`."""
