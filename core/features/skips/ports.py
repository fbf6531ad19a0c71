"""This module declares what the watch for skipped records may use of its node (see `core/services.py`)."""

from typing import Protocol

from odradek.core.cluster.ports import PeerServices
from odradek.core.connections.session import Session
from odradek.core.replica.topic import Topic
from odradek.core.types import ConnId, TopicId


class SkipServices(PeerServices, Protocol):
    """All that the watch may use of a node. Only the request handler gets the whole `Broker`."""

    sessions: dict[ConnId, Session]
    topics_by_id: dict[TopicId, Topic]
