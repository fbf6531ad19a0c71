"""The clients that pages borrow if visitors log in as users of the cluster.

Invariant: at most `CLIENTS_MAX` clients exist. A client has the login of one visitor, and is lent for `TRUST_S` at
most, because an open connection outlives a changed password.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Condition
from typing import NamedTuple

from odradek.io.base.runtime import monotonic
from odradek.io.client import Client
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pool import BUSY, CLIENTS_MAX, WAIT_S
from odradek.io.web.visitors import TRUST_S, Visitor

CLIENTS_PER_USER_MAX = CLIENTS_MAX // 2
"""The slow searches of one user must leave clients for the others."""


class _Session(NamedTuple):
    visitor: Visitor
    client: Client
    ends_at: float


class VisitorPool:
    """A pool of clients with the logins of visitors. They get their time limits from `own`, a client of the console."""

    def __init__(self, own: Client) -> None:
        self._own = own
        self._changed = Condition()
        self._idle: list[_Session] = []
        """The one that was used last is at the end."""
        self._borrowers: list[str] = []
        """The name of the user for each client that is lent."""

    @contextmanager
    def borrowed(self, visitor: Visitor, by: float) -> Iterator[Client]:
        """A client of the visitor whose calls end at the monotonic time `by`."""
        with self._changed:
            if not self._changed.wait_for(lambda: self._has_room_for(visitor), WAIT_S):
                raise Rejected(BUSY, 503)
            session = self._take(visitor)
            self._borrowers.append(visitor.name)
        try:
            session.client.forget()
            with session.client.deadline.within(by - monotonic()):
                yield session.client
        finally:
            with self._changed:
                self._borrowers.remove(visitor.name)
                self._idle.append(session)
                self._changed.notify_all()

    def close(self) -> None:
        with self._changed:
            while self._idle:
                self._idle.pop().client.close()

    def _has_room_for(self, visitor: Visitor) -> bool:
        return len(self._borrowers) < CLIENTS_MAX and self._borrowers.count(visitor.name) < CLIENTS_PER_USER_MAX

    def _take(self, visitor: Visitor) -> _Session:
        for expired in [session for session in self._idle if monotonic() >= session.ends_at]:
            self._idle.remove(expired)
            expired.client.close()
        if own := [session for session in self._idle if session.visitor is visitor]:
            self._idle.remove(own[-1])
            return own[-1]
        if len(self._idle) + len(self._borrowers) >= CLIENTS_MAX:
            self._idle.pop(0).client.close()
        client = visitor.client(patience_s=self._own.patience_s)
        client.deadline.wait_s_max = self._own.deadline.wait_s_max
        return _Session(visitor, client, monotonic() + TRUST_S)
