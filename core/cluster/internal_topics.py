"""These functions say how many replicas the coordinators' internal topics should have, and which have too few.

They need no node, so a tool can call them with the data of a Metadata response.

Invariant: a shortfall is reported only if the cluster has enough brokers to fix it.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC

DEFAULT_FACTOR: Final = 3

_OFFSETS_FACTOR: Final = "offsets.topic.replication.factor"
FACTOR_SETTINGS: Final = {
    OFFSETS_TOPIC: (_OFFSETS_FACTOR,),
    TRANSACTIONS_TOPIC: ("transaction.state.log.replication.factor", _OFFSETS_FACTOR),
    SHARE_STATE_TOPIC: ("share.coordinator.state.topic.replication.factor", _OFFSETS_FACTOR),
}
"""For each internal topic, the settings that give its replication factor. The first one that is set applies."""


class ReplicaShortfall(NamedTuple):
    """A shortfall is an internal topic with too few replicas."""

    topic: str
    replicas: int
    """The smallest number of replicas that any partition of the topic has."""
    wanted: int
    """The number of replicas that every partition should have."""

    @property
    def command(self) -> str:
        """The command that adds the missing replicas."""
        return f"odradek topic alter {self.topic} --replicas {self.wanted}"


def configured_factor(topic: str, settings: Mapping[str, str]) -> int | None:
    """Return the replication factor that a broker's validated settings give this topic; None if they give none."""
    return next((int(settings[name]) for name in FACTOR_SETTINGS[topic] if name in settings), None)


def shortfalls(
    replicas: Mapping[str, Iterable[int]], settings: Mapping[str, str], brokers: int
) -> list[ReplicaShortfall]:
    """Return the internal topics that have too few replicas.

    `replicas` maps each existing topic to the replica counts of its partitions.  `settings` holds the settings in a
    broker's configuration file.  `brokers` is the number of registered brokers, where brokers with the same
    `broker.machine` count as one.
    """
    result = []
    for topic in FACTOR_SETTINGS:
        wanted = min(configured_factor(topic, settings) or DEFAULT_FACTOR, brokers)
        fewest = min(replicas.get(topic, ()), default=wanted)
        if fewest < wanted:
            result.append(ReplicaShortfall(topic, fewest, wanted))
    return result
