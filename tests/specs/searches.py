"""This module decides which TLA+ configurations are checked with every change, in this folder, and which every
night, in `long/models/`.  The number of states that the model checker visits decides."""

from collections.abc import Iterable, Mapping
from pathlib import Path

from odradek import specs
from odradek.specs.checker.config import variants

HOME = Path(specs.__path__[0])

SHORT_STATES_MAX = 2000
"""A search is long if it visits more distinct states than this."""


def configs_of(*modules: str) -> list[str]:
    """Return the names of all configurations of these modules, such as `Elr` and `Elr/commit_below_min_isr`."""
    further = [f"{module}/{path.stem}" for module in modules for path in variants(HOME / f"{module}.tla")]
    return sorted([*modules, *further])


def module_of(config: str) -> Path:
    return HOME / f"{config.partition('/')[0]}.tla"


def short_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for this folder.  `distinct_states` has the recorded number of states of each
    configuration; one without a number counts as short."""
    return sorted(name for name in configs if distinct_states.get(name, 0) <= SHORT_STATES_MAX)


def long_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for `long/models/`, which are all that `short_searches` does not return."""
    return sorted(name for name in configs if distinct_states.get(name, 0) > SHORT_STATES_MAX)
