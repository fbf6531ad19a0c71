"""This module builds SCRAM-SHA-256 and PLAIN logins that are wrong in exactly one respect. It follows RFC 5802 and RFC
4616, independently of the core.

Invariant: a server must reject each forgery. Proofs are computed over the changed text, so only that change is wrong.
"""

import hashlib
import hmac
from base64 import b64decode, b64encode
from collections.abc import Callable
from functools import lru_cache
from typing import Final, NamedTuple

OTHER: Final = "first"
"""The name of another user, which a forged login gives as its authorization id. A server must reject that."""


def _same(text: str) -> str:
    return text


def _xor(left: bytes, right: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(left, right, strict=True))


class ScramLogin(NamedTuple):
    """This is the client's side of a SCRAM exchange. With the default fields it is correct; a forgery replaces one
    field."""

    user: str
    password: str
    header: str = "n,,"
    extension: str = ""
    bound: str = ""
    """The header that the final message repeats, if it differs from `header`."""
    nonce: Callable[[str], str] = _same
    proof: Callable[[bytes, bytes], bytes] = _xor

    def first(self, nonce: str) -> bytes:
        return f"{self.header}n={self.user},r={nonce}{self.extension}".encode()

    def last(self, nonce: str, challenge: bytes) -> bytes:
        """Return the client's final message, which responds to the server's challenge."""
        attributes = dict(part.split("=", 1) for part in challenge.decode().split(","))
        key = _client_key(self.password, b64decode(attributes["s"]), int(attributes["i"]))
        text = f"c={b64encode((self.bound or self.header).encode()).decode()},r={self.nonce(attributes['r'])}".encode()
        auth_message = b",".join((self.first(nonce)[len(self.header) :], challenge, text))
        return text + b",p=" + b64encode(self.proof(key, hmac.digest(_hashed(key), auth_message, "sha256")))


@lru_cache(maxsize=64)
def _client_key(password: str, salt: bytes, iterations: int) -> bytes:
    return hmac.digest(hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations), b"Client Key", "sha256")


def _hashed(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


AS_TOKEN: Final = ",tokenauth=true"

SCRAM_FORGERIES: Final[dict[str, Callable[[ScramLogin], ScramLogin]]] = {
    "another password": lambda login: login._replace(password=login.password[:-1]),
    "an unknown name": lambda login: login._replace(user="nobody"),
    "a token as a user, or a user as a token": lambda login: login._replace(
        extension="" if login.extension else AS_TOKEN
    ),
    "another authorization id": lambda login: login._replace(header=f"n,a={OTHER},"),
    "a channel binding": lambda login: login._replace(header="p=tls-unique,,"),
    "another header in the last message": lambda login: login._replace(bound="y,,"),
    "a text before the nonce": lambda login: login._replace(nonce=lambda nonce: f"x{nonce}"),
    "a text after the nonce": lambda login: login._replace(nonce=lambda nonce: f"{nonce}x"),
    "a shorter nonce": lambda login: login._replace(nonce=lambda nonce: nonce[:-1]),
    "a proof of zeros": lambda login: login._replace(proof=lambda key, signature: bytes(32)),
    "half a proof": lambda login: login._replace(proof=lambda key, signature: _xor(key, signature)[:16]),
    "a longer proof": lambda login: login._replace(proof=lambda key, signature: _xor(key, signature) + b"\0"),
    "a proof by the stored key": lambda login: login._replace(
        proof=lambda key, signature: _xor(_hashed(key), signature)
    ),
    "the key instead of a proof": lambda login: login._replace(proof=lambda key, signature: key),
}

PLAIN_FORGERIES: Final = {
    "another authorization id": "other\0{user}\0{password}",
    "no password": "\0{user}\0",
    "a longer password": "\0{user}\0{password} ",
    "a fourth part": "\0{user}\0{password}\0",
    "two parts": "{user}\0{password}",
    "an unknown name": "\0nobody\0{password}",
    "no name": "\0\0{password}",
}
