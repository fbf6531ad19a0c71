"""This module finds the SCRAM keys of a user or of a delegation token: in the metadata, or from a password file.

Invariant: every name has keys, with a salt that is the same on every node and after a restart.  So the server's first
SCRAM message does not reveal whether a user exists.
"""

from __future__ import annotations

import hmac
from base64 import b64encode
from functools import lru_cache

import attrs

from odradek.core.connections.ports import LoginServices
from odradek.core.controller.access.tokens import TokenRules
from odradek.core.controller.state.records import RegisterBrokerRecord
from odradek.core.security.sasl.exchange import AuthenticatedIdentity, StoredCredential
from odradek.core.security.sasl.records import UserRecord, UserScramCredentialRecord
from odradek.core.security.sasl.scram import ITERATIONS_MIN, SCRAMS, ChangedKeys, KeysAndIdentity, Scram, ScramKeys


class ScramKeyLookup:
    """Looks up the credentials for SCRAM logins.  `tokens` is None if delegation tokens are switched off."""

    def __init__(self, broker: LoginServices, tokens: TokenRules | None) -> None:
        self._broker = broker
        self._tokens = tokens
        self._token_keys = lru_cache(2 * broker.limits.tokens_max)(self._derive)
        self.own_passwords: dict[str, str] = {}
        """The password in `sasl.password.file`, by its user. It takes precedence over the metadata, which cannot be
        changed while the nodes cannot log in to one another."""
        self.previous_password = ""
        """The password that this file had before, while other nodes may still use it; otherwise empty."""
        self._own_keys = lru_cache(2 * len(SCRAMS))(_keys_of)

    def find(
        self, scram: Scram, is_controller_listener: bool, serves_nodes: bool, name: str, is_token: bool, wall: int
    ) -> KeysAndIdentity:
        """Return the keys of a user or token, and the identity that they prove. An unknown name gets made-up keys and
        None. `serves_nodes` is whether other nodes log in on the listener."""
        known, salt = self._broker.metadata.image.credentials, self._salt(scram, name)
        if is_token:
            token = known.tokens.get(name)
            if self._tokens is not None and token is not None and wall < token.expiration_timestamp:
                credential = StoredCredential(name, is_token=True)
                identity = AuthenticatedIdentity(token.owner, token.expiration_timestamp, credential)
                return self._token_keys(scram, name, salt), identity
        elif name in self.own_passwords:
            keys = self._own_keys(scram, self.own_passwords[name], salt)
            if self.previous_password and serves_nodes:
                keys = ChangedKeys(**attrs.asdict(keys), previous=self._own_keys(scram, self.previous_password, salt))
            return keys, AuthenticatedIdentity(f"User:{name}")
        elif (
            user := self._newest((name, scram.code)) if is_controller_listener else known.users.get((name, scram.code))
        ):
            identity = AuthenticatedIdentity(f"User:{name}", credential=StoredCredential(name, is_token=False))
            return ScramKeys(user.salt, user.stored_key, user.server_key, user.iterations), identity
        return ScramKeys(salt, bytes(scram.size), bytes(scram.size), ITERATIONS_MIN), None

    def _newest(self, key: tuple[str, int]) -> UserScramCredentialRecord | None:
        """Return the latest SCRAM credential for `key`, a (user, mechanism) pair, whether or not its metadata record is
        committed.

        Controllers must log in to one another before they know that any record is committed. So the whole metadata log
        counts and, in a new cluster, so do the users that the data directory was formatted with.
        """
        metadata = self._broker.metadata
        credential = metadata.image.credentials.users.get(key)
        is_new = not metadata.image.brokers and not metadata.image.credentials.users
        for record in metadata.tail:
            is_new = is_new and not isinstance(record, RegisterBrokerRecord | UserRecord)
            if isinstance(record, UserRecord) and (record.name, record.mechanism) == key:
                credential = record if isinstance(record, UserScramCredentialRecord) else None
        if is_new:
            return next((user for user in self._broker.identity.users if (user.name, user.mechanism) == key), None)
        return credential

    def _salt(self, scram: Scram, name: str) -> bytes:
        """Derive the SCRAM salt for a name without a stored one, such as a delegation token or an unknown user.

        The salt is an HMAC of the name, keyed with the id of a data directory. That id is random, known to all nodes,
        and not derived from a password.
        """
        brokers = self._broker.metadata.image.brokers
        key = b"".join(brokers[min(brokers)].log_dirs) if brokers else self._broker.identity.directory_id
        return hmac.digest(key, f"{scram.code} {name}".encode(), "sha256")

    def _derive(self, scram: Scram, token_id: str, salt: bytes) -> ScramKeys:
        assert self._tokens is not None
        password = b64encode(self._tokens.hmac_of(token_id)).decode()
        return _keys_of(scram, password, salt)


def _keys_of(scram: Scram, password: str, salt: bytes) -> ScramKeys:
    return scram.keys(scram.salted(password, salt, ITERATIONS_MIN), salt, ITERATIONS_MIN)
