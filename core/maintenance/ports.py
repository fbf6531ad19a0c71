"""This protocol is the view of the node for the periodic work on its logs (see `services.py`)."""

from typing import Protocol

from odradek.core.quorum.ports import ImageServices
from odradek.core.replica.ports import ReplicaServices


class MaintenanceServices(ImageServices, ReplicaServices, Protocol):
    """The replicas of the node, and the committed metadata."""
