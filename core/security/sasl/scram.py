"""This module implements the SASL mechanisms SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, KIP-84).

In four messages, both sides prove that they have the keys derived from a password, without sending the password.

Invariant: an exchange for an unknown user looks like one with a wrong password, up to its last message.
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Final, NamedTuple

import attrs

from odradek.core.config.authentication import SCRAM_256, SCRAM_512, SCRAM_CODES
from odradek.core.security.sasl.exchange import (
    OTHER_USER,
    AuthenticatedIdentity,
    LoginFailed,
    escaped,
    text_of,
    unescaped,
)

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
STORED_KEYS: Final = b"odradek-stored-keys:"
"""A prefix that marks a `salted_password` field as holding the stored key and the server key instead.

Odradek accepts this form because a restore has only these keys, and not the salted password.
"""

SALT_BYTES: Final = 32

_NONCE: Final = r"r=([!-+\--~]{1,1024})"
_MORE: Final = r"((?:,[A-Za-z]++=[^,]*+){0,16}?)"
_CLIENT_FIRST: Final = re.compile(rf"(n,(?:a=([^,]*+))?,)(n=([^,\0]++),{_NONCE}{_MORE})")
_SERVER_FIRST: Final = re.compile(rf"{_NONCE},s=([^,]++),i=([0-9]{{1,10}}){_MORE}")
_CLIENT_FINAL: Final = re.compile(rf"(c=([^,]++),r=([^,]++){_MORE}),p=([^,]++)")


@attrs.frozen(repr=False)
class ScramKeys:
    """The values that a server stores in place of a password. Knowing them is not enough to log in."""

    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int


@attrs.frozen(repr=False)
class ChangedKeys(ScramKeys):
    """The keys of a password that has just changed."""

    previous: ScramKeys
    """The keys of the previous password, which is still accepted. They have the same salt and iterations."""


class Scram(NamedTuple):
    """One SCRAM mechanism: its name, its code in the Kafka protocol, its hash function, and the size of a hash in
    bytes."""

    name: str
    code: int
    digest: str
    size: int

    def salted(self, password: str, salt: bytes, iterations: int) -> bytes:
        """Return the salted password (PBKDF2), which takes a few milliseconds. As in Kafka, the password is not
        normalised."""
        return hashlib.pbkdf2_hmac(self.digest, password.encode(errors="surrogatepass"), salt, iterations)

    def keys(self, salted: bytes, salt: bytes, iterations: int) -> ScramKeys:
        """The keys for a salted password."""
        stored = self.hashed(self.signed(salted, "Client Key"))
        return ScramKeys(salt, stored, self.signed(salted, "Server Key"), iterations)

    def signed(self, key: bytes, text: str) -> bytes:
        return hmac.digest(key, text.encode(errors="surrogatepass"), self.digest)

    def hashed(self, data: bytes) -> bytes:
        return hashlib.new(self.digest, data).digest()


SCRAMS: Final = {
    SCRAM_256: Scram(SCRAM_256, SCRAM_CODES[SCRAM_256], "sha256", 32),
    SCRAM_512: Scram(SCRAM_512, SCRAM_CODES[SCRAM_512], "sha512", 64),
}
BY_CODE: Final = {scram.code: scram for scram in SCRAMS.values()}

KeysAndIdentity = tuple[ScramKeys, AuthenticatedIdentity | None]
"""The SCRAM keys of a user name, and the identity that a successful login proves. An unknown user name also gets keys,
but its identity is None."""


class ScramVerifier:
    """This is the server's side of one SCRAM exchange (see `Verifier`). `find(name, is_token, wall)` returns the
    account of a user or of a delegation token."""

    __slots__ = ("_challenge", "_find", "_first", "_nonce", "_scram")

    def __init__(self, scram: Scram, nonce: str, find: Callable[[str, bool, int], KeysAndIdentity]) -> None:
        self._scram = scram
        self._nonce = nonce
        self._find = find
        self._first: re.Match[str] | None = None
        self._challenge = ""

    def step(self, message: bytes, wall: int) -> tuple[bytes, AuthenticatedIdentity | None]:
        text = text_of(message)
        first = self._first or _CLIENT_FIRST.fullmatch(text)
        if first is None:
            raise LoginFailed("the first SCRAM message is invalid, or asks for channel binding")
        _, authorization_id, _, name, client_nonce, extensions = first.groups()
        user = unescaped(name)
        if authorization_id and unescaped(authorization_id) != user:
            raise LoginFailed(OTHER_USER, user=user)
        # Found for each message: a credential that was changed or deleted between the two no longer counts.
        account = self._find(user, "tokenauth=true" in extensions.lower().split(","), wall)
        if self._first is not None:
            return self._verify(first, text, account)
        self._first, keys = first, account[0]
        self._challenge = f"r={client_nonce}{self._nonce},s={b64encode(keys.salt).decode()},i={keys.iterations}"
        return self._challenge.encode(), None

    def _verify(self, first: re.Match[str], text: str, account: KeysAndIdentity) -> tuple[bytes, AuthenticatedIdentity]:
        header, _, bare, name, client_nonce, _ = first.groups()
        scram, user, (keys, identity) = self._scram, unescaped(name), account
        final = _CLIENT_FINAL.fullmatch(text)
        if final is None or _decoded(final[2]) != header.encode():
            raise LoginFailed("the last SCRAM message is invalid, or has another channel binding", user=user)
        # librdkafka before 2.6.1 sends its own part twice.  Nothing else is accepted (CVE-2024-56128).
        if final[3] not in (client_nonce + self._nonce, client_nonce + client_nonce + self._nonce):
            raise LoginFailed("the last SCRAM message has another nonce", user=user)
        auth_message = f"{bare},{self._challenge},{final[1]}"
        client_key = _xor(_decoded(final[5]), scram.signed(keys.stored_key, auth_message))
        if isinstance(keys, ChangedKeys) and not hmac.compare_digest(scram.hashed(client_key), keys.stored_key):
            keys = keys.previous
            client_key = _xor(_decoded(final[5]), scram.signed(keys.stored_key, auth_message))
        if not hmac.compare_digest(scram.hashed(client_key), keys.stored_key) or identity is None:
            why = "wrong password" if identity else "no such user or token for this mechanism"
            raise LoginFailed(f"invalid user name or password for {scram.name}", why, user)
        return b"v=" + b64encode(scram.signed(keys.server_key, auth_message)), identity


class ScramProver:
    """This is the client's side of one SCRAM exchange (see `Prover`). `salted(salt, iterations)` returns the salted
    password."""

    __slots__ = ("_bare", "_nonce", "_salted", "_scram", "_signature")

    def __init__(
        self, scram: Scram, nonce: str, user: str, salted: Callable[[bytes, int], bytes], is_token: bool = False
    ) -> None:
        self._scram = scram
        self._nonce = nonce
        self._salted = salted
        self._bare = f"n={escaped(user)},r={nonce}{',tokenauth=true' if is_token else ''}"
        self._signature = b""

    def first(self) -> bytes:
        return f"n,,{self._bare}".encode(errors="surrogatepass")

    def step(self, response: bytes) -> bytes | None:
        if self._signature:
            if not hmac.compare_digest(response.partition(b",")[0], self._signature):
                raise LoginFailed("the server does not know the password: it may be an impostor")
            return None
        scram, server_first = self._scram, _SERVER_FIRST.fullmatch(text_of(response))
        if server_first is None or not server_first[1].startswith(self._nonce):
            raise LoginFailed("the server's SCRAM message is invalid, or has another nonce")
        salt, iterations = _decoded(server_first[2]), int(server_first[3])
        if not ITERATIONS_MIN <= iterations <= ITERATIONS_MAX:
            raise LoginFailed(f"the server asks for {iterations} iterations, not {ITERATIONS_MIN} to {ITERATIONS_MAX}")
        salted = self._salted(salt, iterations)
        keys, final = scram.keys(salted, salt, iterations), f"c=biws,r={server_first[1]}"
        auth_message = f"{self._bare},{server_first[0]},{final}"
        self._signature = b"v=" + b64encode(scram.signed(keys.server_key, auth_message))
        proof = _xor(scram.signed(salted, "Client Key"), scram.signed(keys.stored_key, auth_message))
        return f"{final},p=".encode() + b64encode(proof)


def _decoded(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise LoginFailed("a SCRAM message has invalid base64") from None


def _xor(left: bytes, right: bytes) -> bytes:
    return (int.from_bytes(left) ^ int.from_bytes(right)).to_bytes(max(len(left), len(right)))
