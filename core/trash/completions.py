"""This module passes the results of the trash's disk effects to the functions that wait for them."""

from collections.abc import Callable
from typing import Any

from odradek.core.base.machine import FileToken, Out
from odradek.core.services import DiskServices
from odradek.core.types import Now

Continuation = Callable[[Any, Now, Out], None]
"""The type of a callback that is run when a disk operation has ended. It gets the operation's result, or an
`EffectFailed`."""


class EffectFailed:
    """The result of a read or a link that failed, or of a write to a full disk."""


class _Completion:
    """Passes the result of one read or write of the disk to its continuation. A write that fails for another reason
    than a full disk fails the whole data directory, as it does for a log. The continuation is not run if the directory
    has failed or the node is stopping (`committer.refusal`)."""

    def __init__(self, broker: DiskServices, then: Continuation) -> None:
        self._store = broker.store
        self._then = then

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(data, now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(EffectFailed(), now, out)

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(None, now, out)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        if why != "ENOSPC":
            self._store.failed(self, why, now, out)
        elif not self._store.committer.refusal:
            self._then(EffectFailed(), now, out)


def read_token(broker: DiskServices, then: Continuation) -> FileToken:
    """Return the token for a `Read` or a `HardLink`, whose failure does no harm to the data directory."""
    return broker.expect_read(_Completion(broker, then))


def write_token(broker: DiskServices, then: Continuation) -> FileToken:
    """Return the token for an effect that writes or syncs a file."""
    return broker.expect_write(_Completion(broker, then))
