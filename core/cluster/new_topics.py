"""This module describes the topics that a broker has the controller create automatically, when a request needs them."""

from __future__ import annotations

from typing import Final

from odradek.core.cluster.internal_topics import DEFAULT_FACTOR, FACTOR_SETTINGS, configured_factor
from odradek.core.config.derived import FACTOR
from odradek.core.controller.partitions.placement import machine_count
from odradek.core.controller.state.ports import ImageServices
from odradek.core.controller.topics.topics import default_partitions_and_factor, internal_settings
from odradek.core.wire.topics import CreatableTopic, CreatableTopicConfig

CREATE_MS: Final = 5_000
"""The timeout of the CreateTopics request for an automatically created topic. When it has passed, the controller
responds even if not every broker knows of the topic yet."""


def auto_created_topic(broker: ImageServices, name: str) -> CreatableTopic:
    """Return the entry of a CreateTopics request for a topic that is created automatically.

    As in Kafka, the broker that needs an internal topic decides its number of partitions and its replication factor.
    For any other topic it does so only where its file sets them.  -1 leaves a number to the controller.
    """
    config = broker.config
    count, factor = default_partitions_and_factor(name, config)
    if name not in FACTOR_SETTINGS:
        count = count if "num.partitions" in config.properties else -1
        factor = factor if FACTOR in config.properties else -1
        return CreatableTopic(name=name, num_partitions=count, replication_factor=factor)

    # Kafka's default fails on fewer than three brokers.  The controller may know better: it may be the whole quorum.
    machines = max(1, machine_count(broker.metadata.image))
    factor = configured_factor(name, config.properties) or (DEFAULT_FACTOR if machines >= DEFAULT_FACTOR else -1)
    settings = internal_settings(name, config, factor if factor > 0 else machines)
    configs = tuple(CreatableTopicConfig(name=key, value=value) for key, value in settings.items())
    return CreatableTopic(name=name, num_partitions=count, replication_factor=factor, configs=configs)
