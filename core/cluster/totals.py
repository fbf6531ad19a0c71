"""These functions measure the use of totals: the limits that all clients of a node, or of a cluster, share."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from odradek.core.controller.state.image import Image
from odradek.core.limits import SETTINGS, Limits


class Total(NamedTuple):
    """A total is a limit that all clients of a node or cluster share, together with its current use. `used` and `bound`
    are in the unit of the setting."""

    setting: str
    used: int
    bound: int

    @property
    def nearly_full(self) -> bool:
        """Whether at least 70% of the limit is used."""
        return 10 * self.used >= 7 * self.bound


def of_cluster(image: Image, limits: Limits) -> Iterator[Total]:
    """Yield the usage of each cluster-wide limit that the controller enforces."""
    yield total_of("limits.partitions", image.partition_count, limits)
    yield total_of("limits.acls", len(image.access.acls), limits)
    yield total_of("limits.quota.entities", len(image.access.quotas), limits)
    yield total_of("limits.scram.credentials", len(image.credentials.users), limits)
    yield total_of("limits.delegation.tokens", len(image.credentials.tokens), limits)


def total_of(setting: str, used: int, limits: Limits) -> Total:
    """Return the `Total` for one `limits.*` setting: its current use `used`, and its bound as read from `limits`."""
    return Total(setting, used, getattr(limits, SETTINGS[setting]))
