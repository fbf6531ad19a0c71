"""Slices of long series of test cases that differ little from each other, such as seeds.

CI runs the slices.  `ALL_CASES=1 pytest tests` runs the whole series, as is due before a release.
"""

import os
from collections.abc import Iterable
from typing import TypeVar

Case = TypeVar("Case")


def sliced(cases: Iterable[Case], *, every: int) -> list[Case]:
    """The first case and then each `every`th one, or all cases if the variable ALL_CASES is set."""
    return list(cases)[:: 1 if os.environ.get("ALL_CASES") else every]


def first_and_last(cases: Iterable[Case]) -> list[Case]:
    """The two ends of a series, such as the oldest and the newest version of an API, or all cases with ALL_CASES."""
    series = list(cases)
    return sliced(series, every=max(1, len(series) - 1))
