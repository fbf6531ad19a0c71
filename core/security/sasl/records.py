"""The metadata records of SCRAM users and delegation tokens, in Kafka's schemas, and the state that they make.

Knows: four records.  Does not know: the rules by which they are written, how a login uses them.
Invariant: no record contains a password, a salted password or the HMAC of a token.
"""

from collections.abc import Iterator
from typing import Any, Final

import attrs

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
    """A token was created, or has another time of expiry."""

    owner: str = string()
    requester: str = string()
    renewers: tuple[str, ...] = array(string)
    issue_timestamp: int = int64()
    max_timestamp: int = int64()
    expiration_timestamp: int = int64()
    token_id: str = string()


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

    def apply(self, one: CredentialRecord) -> None:
        """Apply one record."""
        if isinstance(one, UserScramCredentialRecord):
            self.users[one.name, one.mechanism] = one
        elif isinstance(one, RemoveUserScramCredentialRecord):
            del self.users[one.name, one.mechanism]
        elif isinstance(one, DelegationTokenRecord):
            self.tokens[one.token_id] = one
        else:
            del self.tokens[one.token_id]

    def records(self) -> Iterator[CredentialRecord]:
        """All of it as records, in an order that depends on the content only."""
        yield from (self.users[key] for key in sorted(self.users))
        yield from (self.tokens[key] for key in sorted(self.tokens))

    def copy(self) -> "Credentials":
        """An independent copy; records are never changed."""
        return Credentials(self.users.copy(), self.tokens.copy())
