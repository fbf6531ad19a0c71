"""This module defines why a broker cannot report an erasure yet."""

from typing import NamedTuple

from odradek.core.wire.erasure import ObstacleKind


class Obstacle(NamedTuple):
    """What keeps this broker from vouching that erased records are gone."""

    kind: ObstacleKind
    explanation: str
    """Continues a sentence that begins with "Broker 1"."""


def working(explanation: str) -> Obstacle:
    """Return an obstacle that the broker overcomes by itself."""
    return Obstacle(ObstacleKind.WORKING, explanation)
