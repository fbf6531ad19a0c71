"""Finds the SCRAM keys of a user or of a delegation token.

Knows: which part of the metadata counts for a login.  Does not know: the exchange.
Invariant: every name has keys, with a salt that is the same on every node and after a restart; so the first answer
does not show whether a user exists.
"""

from __future__ import annotations

import hmac
from base64 import b64encode
from functools import lru_cache
from typing import TYPE_CHECKING

from odradek.core.quorum.records import RegisterBrokerRecord
from odradek.core.quorum.tokens import TokenRules
from odradek.core.security.sasl.exchange import Proven
from odradek.core.security.sasl.records import UserRecord, UserScramCredentialRecord
from odradek.core.security.sasl.scram import ITERATIONS_MIN, Account, Scram, ScramKeys

if TYPE_CHECKING:
    from odradek.core.broker import Broker


class Accounts:
    """`tokens` is None if they are switched off."""

    def __init__(self, broker: Broker, tokens: TokenRules | None) -> None:
        self._broker = broker
        self._tokens = tokens
        self._token_keys = lru_cache(2 * broker.limits.tokens_max)(self._derive)

    def find(self, scram: Scram, of_quorum: bool, name: str, is_token: bool, wall: int) -> Account:
        """The account for a login.  `of_quorum`: on a listener of the controllers."""
        known, salt = self._broker.metadata.image.credentials, self._salt(scram, name)
        if is_token:
            token = known.tokens.get(name)
            if self._tokens is not None and token is not None and wall < token.expiration_timestamp:
                return self._token_keys(scram, name, salt), Proven(token.owner, token.expiration_timestamp, True)
        elif user := self._newest((name, scram.code)) if of_quorum else known.users.get((name, scram.code)):
            return ScramKeys(user.salt, user.stored_key, user.server_key, user.iterations), Proven(f"User:{name}")
        return ScramKeys(salt, bytes(scram.size), bytes(scram.size), ITERATIONS_MIN), None

    def _newest(self, key: tuple[str, int]) -> UserScramCredentialRecord | None:
        """Controllers log in to one another before anything is known to be committed.  So the whole log counts and, in
        a new cluster, the users that the directory was formatted with."""
        metadata = self._broker.metadata
        found = metadata.image.credentials.users.get(key)
        is_new = not metadata.image.brokers and not metadata.image.credentials.users
        for one in metadata.tail:
            is_new = is_new and not isinstance(one, RegisterBrokerRecord | UserRecord)
            if isinstance(one, UserRecord) and (one.name, one.mechanism) == key:
                found = one if isinstance(one, UserScramCredentialRecord) else None
        if is_new:
            return next((one for one in self._broker.identity.users if (one.name, one.mechanism) == key), None)
        return found

    def _salt(self, scram: Scram, name: str) -> bytes:
        """Its key is a directory id: that is random, known to all nodes, and not made from a password."""
        brokers = self._broker.metadata.image.brokers
        key = b"".join(brokers[min(brokers)].log_dirs) if brokers else self._broker.identity.directory_id
        return hmac.digest(key, f"{scram.code} {name}".encode(), "sha256")

    def _derive(self, scram: Scram, token_id: str, salt: bytes) -> ScramKeys:
        assert self._tokens is not None
        password = b64encode(self._tokens.hmac_of(token_id)).decode()
        return scram.keys(scram.salted(password, salt, ITERATIONS_MIN), salt, ITERATIONS_MIN)
