"""The result of comparing a declaration with a cluster."""

from collections.abc import Callable, Sequence
from enum import Enum
from typing import NamedTuple

HIDDEN = "(secret)"
"""What a difference shows in place of a password or a secret setting."""


class Consent(Enum):
    """A kind of change that removes data, and is made only with this option of `odradek apply`."""

    SHORTER_RETENTION = "--allow-shorter-retention"
    FEWER_REPLICAS = "--allow-fewer-replicas"


class Difference(NamedTuple):
    """One property in which the cluster differs from the file."""

    resource: str
    property: str
    current: str | None
    """The value in the cluster, or None if it has none."""
    declared: str
    is_certain: bool = True
    """False for a secret that the cluster has, but that cannot be compared. It is written, and is no drift."""


class Change(NamedTuple):
    """Differences that are removed together, and the function that removes them."""

    differences: Sequence[Difference]
    execute: Callable[[], object]
    validate: Callable[[], object] | None = None
    """Raises the error that `execute` would meet, if the cluster can check that without changing anything."""
    needs: Consent | None = None
    warning: str = ""
    """Sentences that say how much the change will delete, if that is known."""
