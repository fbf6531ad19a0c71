"""A property that is computed at its first use.

`functools.cached_property` of Python 3.11 has one lock for all instances, so one large schema would stop the threads
that work on others.  Here two threads may both compute the value.
"""

from collections.abc import Callable
from typing import Any


class once[T]:
    """A decorator that turns a method without arguments into a property that is computed at its first use."""

    def __init__(self, method: Callable[[Any], T]) -> None:
        self._method = method

    def __get__(self, instance: object, owner: type | None = None) -> T:
        value = vars(instance)[self._method.__name__] = self._method(instance)
        return value
