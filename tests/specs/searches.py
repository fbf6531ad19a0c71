"""This module decides which TLA+ configurations are checked with every change, in this folder, and which every
night, in `long/models/`.  The number of states that the model checker visits decides."""

from collections.abc import Iterable, Mapping

SHORT_STATES_MAX = 2000
"""A search is long if it visits more distinct states than this."""


def short_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for this folder.  `distinct_states` has the recorded number of states of each
    configuration; one without a number counts as short."""
    return sorted(name for name in configs if distinct_states.get(name, 0) <= SHORT_STATES_MAX)


def long_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for `long/models/`, which are all that `short_searches` does not return."""
    return sorted(name for name in configs if distinct_states.get(name, 0) > SHORT_STATES_MAX)
