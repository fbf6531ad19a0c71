"""This module simulates an identity provider that issues valid and forged OAUTHBEARER tokens. It is built from RFC
7515, 7519 and 7628, independently of the core.

Invariant: each forgery differs from a valid login in exactly one respect. Ed25519 signatures need no randomness, so the
seed determines all tokens.
"""

import hmac
import json
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from random import Random
from typing import Any, Final

ISSUER, AUDIENCE, SUBJECT = "simulated-issuer", "simulated-cluster", "holder"
HOUR_S: Final = 3600
TRUSTED, NEXT, FOR_ENCRYPTION, PUBLISHED = KEYS = ("trusted", "next", "for-encryption", "published")

UNSUPPORTED: Final = {
    "kty": "EC",
    "crv": "secp256k1",
    "alg": "ES256K",
    "kid": "unsupported",
    "x": "eb5mfvncu6xVoGKVzocLBwKb_NstzijZWfKBWxb4F5g",
    "y": "SDradyajxGVdpPv8DhEIqP0XtEimhVQZnEfQj_sQ1Lg",
}
"""A public key for an algorithm that nodes do not accept. Its point is the generator of the curve."""


def _encoded(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def _part(fields: Mapping[str, Any]) -> str:
    return _encoded(json.dumps({name: value for name, value in fields.items() if value is not None}).encode())


def message(token: str, acting: str = "") -> bytes:
    """Return the SASL message with which a client logs in. `acting` is the optional authorization id."""
    return f"n,{acting and f'a={acting}'},\x01auth=Bearer {token}\x01\x01".encode()


class Issuer:
    """This is an identity provider with its signing keys. Its tokens are valid for an hour from `now_s`."""

    def __init__(self, rng: Random) -> None:
        from cryptography.hazmat.primitives.asymmetric import ed25519  # noqa: PLC0415 - most runs do without it

        self.now_s = 0
        """The issuer's current time, in seconds since 1970."""
        self._keys = {name: ed25519.Ed25519PrivateKey.from_private_bytes(rng.randbytes(32)) for name in KEYS}

    def _public(self, key: str) -> dict[str, str]:
        data = self._keys[key].public_key().public_bytes_raw()
        return {"kty": "OKP", "crv": "Ed25519", "kid": key, "x": _encoded(data)}

    def key_set(self, key: str) -> str:
        """Return a JSON Web Key Set with `key` as its only usable key, among others that a node must ignore."""
        published = self._public(PUBLISHED) | {"d": _encoded(self._keys[PUBLISHED].private_bytes_raw())}
        shared = {"kty": "oct", "kid": "shared", "k": _encoded(bytes(32))}
        others = [self._public(FOR_ENCRYPTION) | {"use": "enc"}, published, shared, UNSUPPORTED]
        return json.dumps({"keys": [*others, self._public(key)]})

    def token(self, key: str = TRUSTED, header: Mapping[str, Any] | None = None, **claims: Any) -> str:
        """Return a token signed with `key`. `header` and `claims` override the usual fields; the value None omits a
        field."""
        usual = {"iss": ISSUER, "aud": AUDIENCE, "sub": SUBJECT, "exp": self.now_s + HOUR_S}
        text = f"{_part({'alg': 'EdDSA', 'kid': key, **(header or {})})}.{_part(usual | claims)}"
        return f"{text}.{_encoded(self._keys[key].sign(text.encode()))}"

    def _with_secret(self, key: str, secret: bytes) -> str:
        text = self.token(header={"alg": "HS256", "kid": key}).rpartition(".")[0]
        return f"{text}.{_encoded(hmac.digest(secret, text.encode(), 'sha256'))}"

    def valid(self) -> dict[str, bytes]:
        """Return valid login messages of `SUBJECT`, by what is special about each."""
        return {
            "a usual token": message(self.token()),
            "a token without the id of the only key": message(self.token(header={"kid": None})),
            "a token for two audiences": message(self.token(aud=["other", AUDIENCE])),
            "its own authorization id": message(self.token(), SUBJECT),
        }

    def forged(self) -> dict[str, bytes]:
        """Return login messages that a node must reject, by what is wrong with each."""
        text, _, signature = self.token().rpartition(".")
        tokens = {
            "another issuer": self.token(iss=ISSUER[:-1]),
            "no issuer": self.token(iss=None),
            "another audience": self.token(aud=f"{AUDIENCE}-2"),
            "no audience": self.token(aud=None),
            "no subject": self.token(sub=None),
            "an empty subject": self.token(sub=""),
            "a subject of two lines": self.token(sub="a\nb"),
            "a very long subject": self.token(sub="a" * 1001),
            "no end": self.token(exp=None),
            "an end that is a text": self.token(exp=str(self.now_s + HOUR_S)),
            "an infinite end": self.token(exp=float("inf")),
            "a beginning that is a text": self.token(nbf="0"),
            "changed claims": f"{self.token(sub='first').rpartition('.')[0]}.{signature}",
            "no signature": f"{text}.",
            "the algorithm none": self.token(header={"alg": "none"}).rpartition(".")[0] + ".",
            "an unknown key": self.token(NEXT),
            "another key than it names": self.token(NEXT, {"kid": TRUSTED}),
            "its own key": self.token(NEXT, {"kid": None, "jwk": self._public(NEXT)}),
            "a key for encryption": self.token(FOR_ENCRYPTION),
            "a key whose private part is published": self.token(PUBLISHED),
            "a shared secret": self._with_secret("shared", bytes(32)),
            "the public key as a secret": self._with_secret(
                TRUSTED, self._keys[TRUSTED].public_key().public_bytes_raw()
            ),
            "two parts": text,
        }
        return {f"a token with {what}": message(token) for what, token in tokens.items()} | {
            "another authorization id": message(self.token(), "first"),
            "a message without its end": message(self.token())[:-1],
            "another scheme": message(self.token()).replace(b"Bearer", b"Basic"),
        }
