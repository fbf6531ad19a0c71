"""This module declares the metadata records of SCRAM users and delegation tokens, in Kafka's schemas, and the state
that results from applying them.

Invariant: no record contains a password, a salted password or the HMAC of a token.
"""

from collections.abc import Iterator
from typing import Any, Final

import attrs

from odradek.core.config.authentication import SCRAM_CODES
from odradek.core.wire.schema import array, bytes_, int8, int32, int64, record, string


@record(versions=(0, 0), flexible=0)
class UserScramCredentialRecord:
    """A user has this credential for one mechanism."""

    name: str = string()
    mechanism: int = int8()
    salt: bytes = bytes_()
    stored_key: bytes = bytes_()
    server_key: bytes = bytes_()
    iterations: int = int32()


@record(versions=(0, 0), flexible=0)
class RemoveUserScramCredentialRecord:
    """A credential was deleted."""

    name: str = string()
    mechanism: int = int8()


@record(versions=(0, 0), flexible=0)
class DelegationTokenRecord:
    """A delegation token was created, or its expiry time was changed."""

    owner: str = string()
    requester: str = string()
    renewers: tuple[str, ...] = array(string)
    issue_timestamp: int = int64()
    max_timestamp: int = int64()
    expiration_timestamp: int = int64()
    token_id: str = string()
    expiration_before_deletion: int = int64(default=-1, tag=1000)
    """If the owner's SCRAM user was deleted, the `expiration_timestamp` that the token had. Kafka has no such field."""


@record(versions=(0, 0), flexible=0)
class RemoveDelegationTokenRecord:
    """A token was deleted."""

    token_id: str = string()


UserRecord = UserScramCredentialRecord | RemoveUserScramCredentialRecord
CredentialRecord = UserRecord | DelegationTokenRecord | RemoveDelegationTokenRecord

CREDENTIAL_TYPES: Final[dict[int, tuple[Any, int]]] = {
    10: (DelegationTokenRecord, 0),
    11: (UserScramCredentialRecord, 0),
    22: (RemoveUserScramCredentialRecord, 0),
    26: (RemoveDelegationTokenRecord, 0),
}


@attrs.define
class Credentials:
    """A part of the metadata image: the last record of each user and mechanism, and of each token."""

    users: dict[tuple[str, int], UserScramCredentialRecord] = attrs.Factory(dict)
    tokens: dict[str, DelegationTokenRecord] = attrs.Factory(dict)

    def apply(self, change: CredentialRecord) -> None:
        """Apply one record."""
        if isinstance(change, UserScramCredentialRecord):
            self.users[change.name, change.mechanism] = change
        elif isinstance(change, RemoveUserScramCredentialRecord):
            del self.users[change.name, change.mechanism]
        elif isinstance(change, DelegationTokenRecord):
            self.tokens[change.token_id] = change
        else:
            del self.tokens[change.token_id]

    def has_user(self, name: str) -> bool:
        """Whether a user has a credential for any mechanism."""
        return any((name, mechanism) in self.users for mechanism in SCRAM_CODES.values())

    def records(self) -> Iterator[CredentialRecord]:
        """Yield all SCRAM credentials and delegation tokens as metadata records, in an order that depends only on their
        content."""
        yield from (self.users[key] for key in sorted(self.users))
        yield from (self.tokens[key] for key in sorted(self.tokens))

    def copy(self) -> Credentials:
        """An independent copy; records are never changed."""
        return Credentials(self.users.copy(), self.tokens.copy())
