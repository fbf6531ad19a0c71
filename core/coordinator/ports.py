"""This protocol is the view of the node for the hosts of shards (see `services.py`)."""

from typing import Protocol

from odradek.core.base.client_notes import ClientNotes
from odradek.core.controller.state.ports import ImageServices
from odradek.core.coordinator.pacer import Pacer
from odradek.core.replica.ports import ReplicaServices
from odradek.core.replica.topic import Topic


class CoordinatorServices(ImageServices, ReplicaServices, Protocol):
    """This protocol lists the parts of a node that a coordinator needs to keep its state in a partition of an internal
    topic."""

    topics: dict[str, Topic]
    client_notes: ClientNotes
    pacer: Pacer
    """Runs the long work of all shards in slices."""
    compaction_enabled: bool
    """Whether this node compacts its logs."""
