"""This module divides the TLA+ configurations between this folder and `long/models/`, by the size of their search."""

from collections.abc import Iterable, Mapping

SHORT_STATES_MAX = 2000
"""A search is long if it visits more distinct states than this."""


def short_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for this folder.  One that `distinct_states` lacks counts as short."""
    return sorted(name for name in configs if distinct_states.get(name, 0) <= SHORT_STATES_MAX)


def long_searches(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations for `long/models/`, which are all that `short_searches` does not return."""
    return sorted(name for name in configs if distinct_states.get(name, 0) > SHORT_STATES_MAX)
