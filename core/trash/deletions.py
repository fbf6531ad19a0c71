"""This module defines what a node remembers of the deletion of a topic (see `absent_topics`)."""

from typing import Final, NamedTuple

from odradek.core.types import WallMs

AT_ONCE: Final[WallMs] = -1
"""The `Deletion.at` of a topic that the node erases as soon as the metadata lacks it."""


class Deletion(NamedTuple):
    """The evidence that a topic was deleted."""

    era: int
    """The number of the era in which this node saw the deletion. It proves nothing in another era, whose metadata may
    have forgotten that the topic was restored."""
    at: WallMs
    """The time from which the node keeps the topic's files for `log.trash.ms`, or `AT_ONCE`."""


NOT_DELETED: Final = Deletion(-1, -1)
