"""This module warns the operator of conditions that work today and will cause trouble later.

These are internal topics with too few replicas, settings in the file of a node that does not read them, invalid
defaults in that file, cluster settings that are weaker than the broker's own, and totals near their limits.  The checks
read the committed metadata and this node's settings.

Invariant: a warning is written when its cause appears, and not again while the cause lasts.  Nothing else changes.
"""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import Any, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.internal_topics import FACTOR_SETTINGS, ReplicaShortfall, shortfalls
from odradek.core.cluster.totals import of_cluster
from odradek.core.config.broker import BROKER
from odradek.core.config.derived import MIN_ISR, SAFE_MIN_ISR
from odradek.core.config.node import BROKER_ROLE, CONTROLLER_ROLE
from odradek.core.config.setting import ReadBy, Setting, safest
from odradek.core.config.totals import NEARLY_FULL
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.partitions.placement import machine_count
from odradek.core.controller.state.image import BROKER_RESOURCE, Image
from odradek.core.controller.topics.defaults import violations
from odradek.core.services import NodeServices

TOO_FEW_REPLICAS: Final = "an internal topic has too few replicas: its clients stop when one broker does"
NOT_READ: Final = "a setting has no effect on a node with this role"
INVALID_DEFAULTS: Final = "the node's file has defaults that a topic or a group could not have: correct them"
WEAKENED: Final = "the cluster has a weaker value than this broker's file, and the cluster's is in force"

LoggedWarning = tuple[str, tuple[tuple[str, Any], ...]]
"""The text of a warning together with its fields."""


class Advice:
    """Each node has one `Advice`, which checks every new metadata image and logs the warnings that are new."""

    __slots__ = ("_broker", "_logged", "_of_file", "shortfalls")

    def __init__(self, broker: NodeServices) -> None:
        self._broker = broker
        self._of_file = list(_misplaced(broker.config))
        """The warnings about this node's file. They never change."""
        self._of_file += [_warning(INVALID_DEFAULTS, why=violation.message) for violation in violations(broker.config)]
        self._logged: list[LoggedWarning] = []
        """The warnings of the last review, which have been logged already."""
        self.shortfalls: list[ReplicaShortfall] = []
        """The internal topics that had too few replicas at the last review."""

    def review(self, image: Image, out: Out) -> None:
        """Check a changed image, and log the new warnings. The work does not grow with the number of topics."""
        config = self._broker.config
        warnings = self._of_file.copy()
        if BROKER_ROLE in config.process_roles:
            self.shortfalls = _shortfalls(image, config)
            warnings += [
                _warning(TOO_FEW_REPLICAS, **shortfall._asdict(), run=shortfall.command)
                for shortfall in self.shortfalls
            ]
        warnings += _weakened(image, config)
        if CONTROLLER_ROLE in config.process_roles:
            totals = of_cluster(image, self._broker.limits)
            warnings += [
                _warning(NEARLY_FULL, setting=total.setting, bound=total.bound) for total in totals if total.nearly_full
            ]

        for text, fields in warnings:
            if (text, fields) not in self._logged:
                out.note(text, level="warning", **dict(fields))
        self._logged = warnings


def _warning(text: str, **fields: object) -> LoggedWarning:
    return text, tuple(fields.items())


def _shortfalls(image: Image, config: BrokerConfig) -> list[ReplicaShortfall]:
    topics = [image.topics[name] for name in FACTOR_SETTINGS if name in image.topics]
    # A replica that a reassignment is adding does not count: it lacks records, and may never get them.
    replicas = {topic.name: [partition.replication_factor for partition in topic.partitions] for topic in topics}
    return shortfalls(replicas, config.properties, machine_count(image)) if replicas else []


def _misplaced(config: BrokerConfig) -> Iterator[LoggedWarning]:
    """Yield a warning for each setting in this node's file that only nodes of another role (broker or controller) read.

    The nodes of `odradek cluster serve` get no such warning, because they share one file, whatever their roles.
    """
    if config.broker_machine is not None:
        return
    for name, text in config.properties.items():
        if name not in BROKER or text.strip().lower() == BROKER[name].default:
            continue
        if not _is_read(BROKER[name], config):
            yield _warning(NOT_READ, name=name, read_by=BROKER[name].read_by.name.lower())


def _is_read(setting: Setting, config: BrokerConfig) -> bool:
    return setting.read_by is ReadBy.ANY_ROLE or setting.read_by.value in config.process_roles


def _weakened(image: Image, config: BrokerConfig) -> Iterator[LoggedWarning]:
    """Yield a warning for each setting in this node's file that a less safe default of the cluster overrides.

    No client need have set that default: the first value of an agreed setting comes from the file of the active
    controller (see `controller.agreed`).
    """
    of_node = image.settings(BROKER_RESOURCE, str(config.node_id))
    of_cluster = dict(image.settings(BROKER_RESOURCE, ""))
    if len(image.brokers) > 1:
        of_cluster.setdefault(MIN_ISR, str(SAFE_MIN_ISR))  # It is derived, and this is the most that a topic gets.
    for name, in_force in of_cluster.items():
        own = config.properties.get(name, "").strip()
        if not own or name in of_node or name not in BROKER or not _is_read(BROKER[name], config):
            continue
        if safest(BROKER[name], [in_force, own]) != in_force:
            command = f"odradek broker alter --defaults -c {name}={quote(str(own))}"
            yield _warning(WEAKENED, name=name, in_force=in_force.strip(), run=command)
