"""The modules of transactions: every configuration is checked exhaustively, and every guard is deleted once."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of, module_of

HOME = Path(specs.__path__[0])
CONFIGS = configs_of("TxnCoordinator", "TxnOffsets", "TxnPartition", "TxnProtocol")

COUNTS = {
    "TxnCoordinator": (601, 10),
    "TxnOffsets": (1763, 21),
    "TxnOffsets/plain_commits": (13_071, 18),
    "TxnPartition": (10_448, 10),
    "TxnPartition/two_epochs": (3526, 7),
    "TxnProtocol": (1660, 15),
    "TxnProtocol/version_1_never_hangs": (440, 19),
    "TxnProtocol/two_partitions": (2735, 22),
    "TxnProtocol/version_1_careful_producer": (3093, 23),
}
"""Distinct states and depth of the configurations that expect no violation."""


def parsed(config):
    return parse_file(module_of(config))


def configured(module, config):
    return Spec(module, (HOME,), read_config(HOME / f"{config}.cfg"))


@pytest.mark.parametrize("config", CONFIGS)
def test_a_configuration_holds_or_violates_what_it_expects(config):
    spec = configured(parsed(config), config)

    result = bfs.check(spec, None)

    assert (result.found and result.found.what) == spec.config.expect
    assert result.found or (result.distinct, result.depth) == COUNTS[config]


@pytest.mark.parametrize("config", ["TxnCoordinator", "TxnPartition/two_epochs", "TxnOffsets"])
def test_a_guard_is_needed_unless_it_is_marked_as_defensive(config):
    module = parsed(config)

    for guard in mutate.guards(configured(module, config)):
        result = bfs.check(configured(mutate.deleted(module, guard), config), None)
        assert (result.found is None) == guard.defensive, guard.text
