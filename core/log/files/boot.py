"""This module has what the boot scripts share.

A boot script is a generator that runs before anything is served. It yields a list of disk effects, whose `then` the
caller fills in, and receives the list of their results.
"""

from collections.abc import Generator
from typing import Any, NamedTuple

from odradek.core.effects import Effect


class Fault(NamedTuple):
    """The value that a generator of the recovery (a boot script) receives instead of a result when one of its disk
    operations has failed."""

    why: str


class Unrecoverable(Exception):
    """The directory as a whole cannot be recovered; the message gives the operator the reason."""


Values = list[Any]


def perform_or_fail(effects: list[Effect], failure: str) -> Generator[list[Effect], Values]:
    """Perform the effects. If one fails, raise `Unrecoverable` with the text `failure` and the disk's error."""
    if not effects:
        return
    for value in (yield effects):
        if isinstance(value, Fault):
            raise Unrecoverable(f"{failure}: {value.why}")
