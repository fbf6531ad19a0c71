"""This module has the types that boot scripts share.

A boot script is a generator that runs before anything is served. It yields a list of disk effects, whose `then` the
caller fills in, and receives the list of their results.
"""

from typing import Any, NamedTuple


class Fault(NamedTuple):
    """The value that a generator of the recovery (a boot script) receives instead of a result when one of its disk
    operations has failed."""

    why: str


class Unrecoverable(Exception):
    """The directory as a whole cannot be recovered; the message gives the operator the reason."""


Values = list[Any]
