"""This module closes the connections of a deleted SCRAM user, and those of a delegation token that has ended.

It watches only sessions that logged in with a stored SCRAM credential or with a token.  The same principal may also log
in with a certificate, PLAIN or OAuth, and Strimzi deletes the SCRAM credential of a user who moves to one of those.

Invariant: a session stays open while its user has any SCRAM credential, or while its token is valid.  Connections
between nodes always stay open, because the cluster needs them to create the user again.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.ports import LoginServices
from odradek.core.connections.session import Session
from odradek.core.controller.access.tokens import DELETION_GRACE_MS
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.security.sasl.exchange import StoredCredential
from odradek.core.security.sasl.records import (
    DelegationTokenRecord,
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    UserRecord,
)
from odradek.core.types import MS, Instant, Now

CLOSED_PER_STEP: Final = 200
DELETION_REMEMBERED_MS: Final = 30_000
"""For how long a deleted user may still have a session, at a broker that learns of the deletion late."""


class CredentialSessions:
    """The open sessions of one credential.  Its timer is set for the time at which they end."""

    __slots__ = ("_broker", "credential", "sessions")

    def __init__(self, broker: LoginServices, credential: StoredCredential) -> None:
        self._broker = broker
        self.credential = credential
        self.sessions: dict[Session, None] = {}

    def review(self, now: Now) -> None:
        """Set or cancel the timer, because the credential may have changed."""
        timers, stored = self._broker.timers, self._broker.metadata.image.credentials
        if self.credential.is_token:
            token = stored.tokens.get(self.credential.name)
            left_ms = 0 if token is None else max(token.expiration_timestamp - now.wall, 0)
            timers.set(self, now.mono + left_ms * MS)
        elif stored.has_user(self.credential.name):
            timers.cancel(self)
        elif self not in timers:
            timers.set(self, now.mono + DELETION_GRACE_MS * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Close some of the sessions, and schedule a step for the others."""
        for session in list(islice(self.sessions, CLOSED_PER_STEP)):
            del self.sessions[session]
            if not session.has_sent_node_traffic:
                out.note("credential ended, connection closed", principal=session.principal, conn=session.conn)
                session.close(out)
        if self.sessions:
            self._broker.timers.set(self, now.mono + 1)


class Revocations:
    """The sessions of one node, by their stored credential."""

    __slots__ = ("_broker", "_by_credential", "_deleted_until", "_of_session")

    def __init__(self, broker: LoginServices) -> None:
        self._broker = broker
        self._by_credential: dict[StoredCredential, CredentialSessions] = {}
        self._of_session: dict[Session, CredentialSessions] = {}
        self._deleted_until: OrderedDict[str, Instant] = OrderedDict()
        """The users that have lost a credential, oldest first, and until when they may still have a session."""

    def watch(self, session: Session, credential: StoredCredential | None) -> None:
        """Record the credential with which a session has logged in, in place of its earlier one."""
        self.forget(session)
        if credential is None or self._broker.metadata.image.emulation.sessions_outlive_credentials:
            return
        if credential not in self._by_credential:
            self._by_credential[credential] = CredentialSessions(self._broker, credential)
        self._of_session[session] = self._by_credential[credential]
        self._of_session[session].sessions[session] = None

    def forget(self, session: Session) -> None:
        """Stop watching a session."""
        watched = self._of_session.pop(session, None)
        if watched is None:
            return
        watched.sessions.pop(session, None)
        if not watched.sessions and self._by_credential.get(watched.credential) is watched:
            del self._by_credential[watched.credential]
            self._broker.timers.cancel(watched)

    def publish(self, records: Iterable[MetadataRecord], now: Now) -> None:
        """Review the sessions whose credentials these committed records change."""
        for record in records:
            if isinstance(record, UserRecord):
                changed = StoredCredential(record.name, is_token=False)
            elif isinstance(record, DelegationTokenRecord | RemoveDelegationTokenRecord):
                changed = StoredCredential(record.token_id, is_token=True)
            else:
                continue
            if changed in self._by_credential:
                self._by_credential[changed].review(now)
            if isinstance(record, RemoveUserScramCredentialRecord):
                self._remember_deletion(record.name, now)

    def replaced(self, now: Now) -> None:
        """Review all sessions, because a snapshot has replaced the metadata."""
        for watched in self._by_credential.values():
            watched.review(now)

    def is_being_deleted(self, principal: str, newest: Image, now: Now) -> bool:
        """Whether this principal's SCRAM user is deleted in `newest`, the image with the uncommitted records, but so
        recently that its sessions may still be open."""
        name = principal.removeprefix("User:")
        is_recent = self._broker.metadata.image.credentials.has_user(name) or now.mono < self._deleted_until.get(
            name, 0
        )
        return is_recent and not newest.credentials.has_user(name)

    def _remember_deletion(self, name: str, now: Now) -> None:
        self._deleted_until[name] = now.mono + DELETION_REMEMBERED_MS * MS
        self._deleted_until.move_to_end(name)
        if len(self._deleted_until) > self._broker.limits.credentials_max:
            self._deleted_until.popitem(last=False)
