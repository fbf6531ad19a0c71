"""This module lists the defaults that one node applies to new topics, so that the health check can compare the nodes.

Each node reads these defaults from its own file. If the files differ, a topic's partitions and replicas depend on the
node that happens to create it, and the settings that it inherits depend on the broker that happens to lead it.

Invariant: a setting is listed only if this node would use it, so nodes with different roles may have different files.
"""

from collections.abc import Iterator

from odradek.core.cluster.internal_topics import FACTOR_SETTINGS
from odradek.core.cluster.new_topics import auto_created_topic
from odradek.core.config.broker import BROKER
from odradek.core.config.derived import FACTOR, MIN_ISR
from odradek.core.config.node import BROKER_ROLE, CONTROLLER_ROLE
from odradek.core.config.setting import ReadBy, as_text
from odradek.core.config.topic import TOPIC
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.state.ports import ImageServices

PARTITIONS = "num.partitions"


def topic_defaults(broker: ImageServices, default_factor: int) -> dict[str, str]:
    """Return the value in force of each default for topics that this node uses, by the name of its broker setting.
    `default_factor` is the replication factor that this node has set, or derives."""
    config = broker.config
    names = [*_shape_settings(config), *_inherited_settings(config)]
    defaults = {name: as_text(getattr(config, BROKER[name].field)) or "" for name in names}
    if FACTOR in defaults:
        defaults[FACTOR] = str(default_factor)
    defaults.pop(MIN_ISR, None)  # Brokers take it from the metadata, whatever their files say.
    if BROKER_ROLE in config.process_roles:
        defaults.update(_of_internal_topics(broker))
    return defaults


def _shape_settings(config: BrokerConfig) -> list[str]:
    """Any controller may become the active one, and decide the partitions and replicas of a topic. A broker decides
    them only for a topic that it creates automatically, and only where its file sets them."""
    if CONTROLLER_ROLE in config.process_roles:
        return [PARTITIONS, FACTOR]
    return [name for name in (PARTITIONS, FACTOR) if config.auto_create_topics_enable and name in config.properties]


def _inherited_settings(config: BrokerConfig) -> Iterator[str]:
    """Yield the broker settings from which topics inherit their own. Brokers apply them, except those that only the
    controllers read."""
    for topic_setting in TOPIC.values():
        for name, _ in topic_setting.synonyms[:1]:
            if name in BROKER and BROKER[name].field in BrokerConfig._fields:
                role = CONTROLLER_ROLE if BROKER[name].read_by is ReadBy.CONTROLLERS else BROKER_ROLE
                if role in config.process_roles:
                    yield name


def _of_internal_topics(broker: ImageServices) -> Iterator[tuple[str, str]]:
    """Yield the numbers with which this broker would create the internal topics that do not exist yet."""
    for name, (factor_setting, *_) in FACTOR_SETTINGS.items():
        if name not in broker.metadata.image.topics:
            topic = auto_created_topic(broker, name)
            yield factor_setting.replace("replication.factor", PARTITIONS), str(topic.num_partitions)
            if topic.replication_factor > 0:
                yield factor_setting, str(topic.replication_factor)
