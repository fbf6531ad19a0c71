"""This module declares the protocol that lists what retention, compaction and the scrub may use of their node (see
`services.py`)."""

from typing import Protocol

from odradek.core.controller.state.ports import ImageServices
from odradek.core.replica.ports import ReplicaServices


class MaintenanceServices(ImageServices, ReplicaServices, Protocol):
    """What the periodic work on logs may use of a node: its replicas, and the committed metadata."""
