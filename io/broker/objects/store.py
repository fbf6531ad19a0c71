"""This module defines the blocking interface that every object store implements.

Invariant: a call fails only with `StoreFailure`, whose text contains no credentials.
"""

from collections.abc import Iterator
from typing import Protocol

from odradek.core.types import Buffer


class StoreFailure(Exception):
    """A call to the store failed. `why` and `detail` become the fields of `events.ObjectFailed`."""

    def __init__(self, why: str, detail: str = "") -> None:
        super().__init__(f"{why} ({detail})" if detail else why)
        self.why = why
        self.detail = detail


class ObjectStore(Protocol):
    """An `ObjectStore` performs the effects on objects (`core/effects.py`). Several threads may call it at once."""

    has_timeouts: bool
    """Whether a call ends by itself when it makes no progress. If not, the caller must watch it."""

    def put(self, name: str, pieces: Iterator[Buffer], size: int) -> None:
        """Store an object of `size` bytes, whose content the iterator `pieces` yields. If the iterator raises
        `StoreFailure`, this call raises it too."""

    def get(self, name: str, at: int, size: int) -> Buffer:
        """Read up to `size` bytes from position `at`. The result is empty if the object ends before `at`."""

    def delete(self, name: str) -> None: ...

    def listing(self, folder: str, after: str, limit: int) -> tuple[tuple[str, int], ...]: ...

    def folders(self) -> list[str]:
        """Return the top-level folders, sorted: the first path components of all object names."""
