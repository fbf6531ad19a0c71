"""This module defines why a broker cannot report an erasure yet."""

from typing import NamedTuple

from odradek.core.types import Offset
from odradek.core.wire.erasure import ObstacleKind


class Obstacle(NamedTuple):
    """What keeps this broker from reporting that the erased records are gone."""

    kind: ObstacleKind
    explanation: str
    """Continues a sentence that begins with "Broker 1"."""


def working(explanation: str) -> Obstacle:
    """Return an obstacle that the broker overcomes by itself."""
    return Obstacle(ObstacleKind.WORKING, explanation)


def unreadable(first: Offset, end: Offset) -> Obstacle:
    """Return the obstacle for a batch that has some records to erase, but cannot be decoded."""
    explanation = f"cannot unpack the batch at the offsets {first} to {end - 1}, so all of it must be erased"
    return Obstacle(ObstacleKind.UNREADABLE, explanation)
