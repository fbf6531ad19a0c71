"""This module declares the protocol that lists what the code of transactions may use of its node (see
`core/services.py`)."""

from typing import Protocol

from odradek.core.cluster.ports import PeerServices
from odradek.core.coordinator.ports import CoordinatorServices
from odradek.core.features.feature import FeatureServices
from odradek.core.replica.leader import Leader
from odradek.core.security.authorizer import Authorizer


class TransactionServices(CoordinatorServices, PeerServices, FeatureServices, Protocol):
    """All that transactions may use of a node.  Only the request handlers get the whole `Broker`."""

    authorizer: Authorizer

    def leader_of(self, name: str, index: int) -> Leader:
        """The leader of a partition, which must be on this node.  Raises `Refused`."""
