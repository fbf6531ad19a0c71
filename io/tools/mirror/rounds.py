"""The periodic copies of a mirror besides topics and groups: of ACLs, quotas and schemas.

Invariant: neither a refused entry nor a failed copy keeps another one from being made.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from odradek.io.base.errors import Failed
from odradek.io.client.errors import ClientError


class RoundReport(NamedTuple):
    """What one round of a copy has left undone, in sentences for the user."""

    warnings: Sequence[str] = ()
    errors: Sequence[str] = ()
    """Entries that have an effect at the source, and are not copied. They set the exit code of a promotion."""
    is_complete: bool = True
    """Whether every entry was tried."""


Round = Callable[[], RoundReport]


def run_round(name: str, copy: Round) -> RoundReport:
    """Run one round, and report its failure instead of raising it. `name` is what it copies, in the plural."""
    try:
        return copy()
    except (ClientError, Failed) as error:
        return RoundReport(errors=[f"{name} are not copied: {error}"], is_complete=False)
