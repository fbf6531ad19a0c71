"""This module declares the protocol that lists what the code of share partitions may use of its node (see
`core/services.py`)."""

from collections.abc import Callable
from typing import Protocol

from odradek.core.base.facts import ResultReceiver
from odradek.core.base.machine import Out
from odradek.core.cluster.ports import ClusterServices
from odradek.core.connections.fetch_sessions import Key
from odradek.core.connections.session import Call, Session
from odradek.core.coordinator.ports import CoordinatorServices
from odradek.core.features.feature import FeatureServices
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.replica.leader import Leader
from odradek.core.types import ConnId, Now


class SharePartitionServices(CoordinatorServices, ClusterServices, FeatureServices, Protocol):
    """All that share partitions may use of a node.  Only the request handlers get the whole `Broker`."""

    metadata: MetadataLog
    sessions: dict[ConnId, Session]

    def leader_by_key(self, key: Key) -> Leader:
        """The leader of a partition, which must be on this node.  Raises `Refused`."""

    def serve_own(self, call: Call, now: Now, out: Out) -> None:
        """Serve a request that this node sends to itself."""

    def deliver_response(self, requester: ResultReceiver, body: object, out: Out) -> None:
        """Call `requester.on_response` with the result `body`. That happens while the node handles the current event
        or, if that event has caused much work already, later.
        """

    def soon(self, action: Callable[[Now, Out], None], out: Out) -> None:
        """Call `action` after the caller has returned: while the node still handles the current event or, if that event
        has caused many internal messages (facts) already, later."""
