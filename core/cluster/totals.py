"""These functions measure the use of totals: the limits that all clients of a node, or of a cluster, share."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.limits import SETTINGS, Limits
from odradek.core.quorum.image import Image
from odradek.core.quorum.names import SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC

if TYPE_CHECKING:
    from odradek.core.kernel.broker import Broker


class Total(NamedTuple):
    """A total is one shared limit with its current use. `used` and `bound` are in the unit of the setting."""

    setting: str
    used: int
    bound: int

    @property
    def nearly_full(self) -> bool:
        """Whether seven tenths are used."""
        return 10 * self.used >= 7 * self.bound


def of_cluster(image: Image, limits: Limits) -> Iterator[Total]:
    """The totals that a controller enforces."""
    yield _total("limits.partitions", image.partition_count, limits)
    yield _total("limits.acls", len(image.access.acls), limits)
    yield _total("limits.quota.entities", len(image.access.quotas), limits)
    yield _total("limits.scram.credentials", len(image.credentials.users), limits)
    yield _total("limits.delegation.tokens", len(image.credentials.tokens), limits)


def of_broker(broker: Broker) -> Iterator[Total]:
    """The totals that a broker enforces."""
    limits = broker.limits
    yield Total("max.connections", len(broker.sessions), min(limits.connections_max, broker.config.max_connections))
    yield _total("limits.groups.bytes", broker.coordinator.room.used, limits)
    if SHARE_STATE_TOPIC in broker.coordinators:
        yield _total("limits.shares.bytes", max(broker.shares.room.used, broker.shares.shards.room.used), limits)
    if TRANSACTIONS_TOPIC in broker.coordinators:
        context = broker.transactions.context
        yield _total("limits.transactional.ids.bytes", context.room.used, limits)
        yield _total("limits.open.transactions.bytes", context.open_room.used, limits)


def _total(setting: str, used: int, limits: Limits) -> Total:
    return Total(setting, used, getattr(limits, SETTINGS[setting]))
