"""Figures of the bucket."""

from odradek.core.features.tiering.metrics import TABLES
from tests.support.lab import Lab
from tests.support.readings import readings


def test_a_node_without_a_bucket_has_none():
    assert readings(Lab().boot(), TABLES) == {}
