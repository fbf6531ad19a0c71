"""The decorator that makes a function a story."""

from collections.abc import Callable
from typing import NamedTuple


class Story(NamedTuple):
    run: Callable
    seeds: int
    is_seeded: bool
    nodes: int


REGISTERED: dict[str, Story] = {}


def story(seeds=None, nodes=1):
    """Pin the seeds below `seeds`, of which CI runs the even ones. A story that draws nothing has no `seeds`."""

    def register(function):
        assert function.__name__ not in REGISTERED
        REGISTERED[function.__name__] = Story(function, seeds or 1, seeds is not None, nodes)
        return function

    return register
