"""This module declares the protocol that lists what the code of tiered storage may use of its node (see
`core/services.py`)."""

from random import Random
from typing import Protocol

from odradek.core.cluster.ports import ClusterServices
from odradek.core.features.feature import FeatureServices
from odradek.core.replica.topic import Topic
from odradek.core.types import TopicId


class TieringServices(ClusterServices, FeatureServices, Protocol):
    """All that tiered storage may use of a node.  Only the request handlers get the whole `Broker`."""

    rng: Random
    topics_by_id: dict[TopicId, Topic]
