"""This protocol declares what a state machine of the node needs from the node in order to work with its replicas (see
`services.py`)."""

from typing import Protocol

from odradek.core.replica.replicas import Replicas
from odradek.core.services import DiskServices


class ReplicaServices(DiskServices, Protocol):
    """The data directory, and the replicas whose logs are in it."""

    replicas: Replicas
    ready: bool
    """Whether this broker serves clients: it is registered, and its partitions have their roles."""
