"""This protocol is the view of the node for machines that work with its replicas (see `services.py`)."""

from typing import Protocol

from odradek.core.replica.replicas import Replicas
from odradek.core.services import DiskServices


class ReplicaServices(DiskServices, Protocol):
    """The data directory, and the replicas whose logs are in it."""

    replicas: Replicas
    ready: bool
    """Whether this broker serves clients: it is registered, and its partitions have their roles."""
