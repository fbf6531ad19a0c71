"""This module validates JSON Web Tokens (KIP-768) against the issuer's public keys and the claims that a listener
expects.

PyJWT checks signatures, issuer and audience.  Times are checked here, because the core has no clock of its own.  The
driver loads the keys.

Invariant: a token is valid only with a signature by one of these keys, unless the setting for tests allows unsigned
tokens.  Nothing in a token names a key or an address to load (CVE-2026-33557).
"""

import json
from contextlib import suppress
from typing import Any, Final

import jwt

from odradek.core.config.authentication import UNSIGNED, UNVERIFIED, ListenerSettings
from odradek.core.security.sasl.bearer import KeysNotLoaded, UnknownKey
from odradek.core.security.sasl.exchange import AuthenticatedIdentity, LoginFailed

KEYS_MAX: Final = 100
USER_CHARS_MAX: Final = 1000
SECONDS_MAX: Final = 10**15

_ALGORITHMS: Final = {
    "RSA": ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
    "EC": ["ES256", "ES384", "ES512"],
    "OKP": ["EdDSA"],
}
"""The signature algorithms for each key type. None uses a shared secret, because a key set is public."""

_REASONS: Final[dict[type, str]] = {
    jwt.InvalidSignatureError: "its signature is wrong",
    jwt.InvalidAlgorithmError: "its algorithm is not that of its key",
    jwt.InvalidAudienceError: "its audience is not in sasl.oauthbearer.expected.audience",
    jwt.InvalidIssuerError: "its issuer is not sasl.oauthbearer.expected.issuer",
    jwt.MissingRequiredClaimError: "it names no audience or no issuer",
}
_INVALID: Final = (jwt.PyJWTError, ValueError, TypeError, LookupError, AttributeError, RecursionError)

SigningKeys = dict[str | None, dict[str, jwt.PyJWK]]
"""Maps a key id, and each signature algorithm that may be used with it, to the public key."""


def signing_keys(text: str) -> SigningKeys:
    """Parse a JSON Web Key Set, and return its public signing keys. Raises ValueError if it has none."""
    keys: SigningKeys = {}
    with suppress(*_INVALID):
        for jwk in json.loads(text)["keys"][:KEYS_MAX]:
            with suppress(*_INVALID):
                if jwk.get("use", "sig") == "sig" and "d" not in jwk and (by_algorithm := _by_algorithm(jwk)):
                    keys[jwk.get("kid")] = by_algorithm
    if not keys:
        raise ValueError('it is not a JSON Web Key Set {"keys": [...]} with a public RSA, EC or OKP key for signatures')
    return keys


def _by_algorithm(jwk: dict[str, Any]) -> dict[str, jwt.PyJWK]:
    """Bind a key to each algorithm that it allows. PyJWT 3 will accept no key that is not bound to one."""
    keys = {}
    for name in _ALGORITHMS[jwk["kty"]]:
        if jwk.get("alg", name) == name:
            with suppress(*_INVALID):  # The curve of an EC key fits only one algorithm.
                keys[name] = jwt.PyJWK(jwk, name)
    return keys


class WebTokens:
    """Validates JSON Web Tokens by the settings of one listener. No signed token is valid until `trust` has supplied
    the issuer's keys."""

    def __init__(self, settings: ListenerSettings) -> None:
        self.keys: SigningKeys = {}
        self._unsigned: bool = settings[UNSIGNED]
        self._audience: tuple[str, ...] | None = settings["sasl.oauthbearer.expected.audience"] or None
        self._checks_audience = bool(self._audience) or not settings[f"{UNVERIFIED}audience"]
        """Whether a token's audience claim is checked. Only a listener for unsigned tokens can check it without an
        expected audience, and then refuses every token that has an audience."""
        self._issuer: str | None = settings["sasl.oauthbearer.expected.issuer"]
        self._claim: str = settings["sasl.oauthbearer.sub.claim.name"]
        self._skew_ms: int = settings["sasl.oauthbearer.clock.skew.seconds"] * 1000

    def trust(self, key_set: str) -> None:
        """Replace the keys by those of a valid JSON Web Key Set."""
        self.keys = signing_keys(key_set)

    def check(self, token: str, wall: int) -> AuthenticatedIdentity:
        """Validate a token, and return the identity that it proves. Raises `LoginFailed`."""
        try:
            claims = self._claims(token)
        except _INVALID as error:
            raise _refused(_REASONS.get(type(error), "it is not a JSON Web Token")) from None
        user, end, begin = claims.get(self._claim), _ms(claims.get("exp")), _ms(claims.get("nbf", 0))
        if not (isinstance(user, str) and 0 < len(user) <= USER_CHARS_MAX and user.isprintable()):
            raise _refused(f"its claim '{self._claim}' names no user")
        if end is None or begin is None:
            raise _refused("its claim 'exp' or 'nbf' is not a time", user)
        if wall >= end + self._skew_ms:
            raise _refused("it has expired", user)
        if wall < begin - self._skew_ms:
            raise _refused("it is not valid yet", user)
        return AuthenticatedIdentity(f"User:{user}", end if wall < end else end + self._skew_ms)

    def _claims(self, token: str) -> dict[str, Any]:
        key = None if self._unsigned else self._key(jwt.get_unverified_header(token))
        algorithms = [] if key is None else [key.algorithm_name]
        checks: Any = dict.fromkeys(("verify_exp", "verify_nbf", "verify_iat"), False)
        checks |= {"verify_signature": not self._unsigned, "verify_aud": self._checks_audience, "verify_iss": True}
        return jwt.decode(token, key or "", algorithms, checks, audience=self._audience, issuer=self._issuer)

    def _key(self, header: dict[str, Any]) -> jwt.PyJWK:
        algorithm = str(header.get("alg"))
        if algorithm.lower() == "none":
            raise _refused("it is not signed")
        by_algorithm = self._keys_with_id_of(header)
        if algorithm not in by_algorithm:
            raise jwt.InvalidAlgorithmError
        return by_algorithm[algorithm]

    def _keys_with_id_of(self, header: dict[str, Any]) -> dict[str, jwt.PyJWK]:
        if not self.keys:
            raise KeysNotLoaded("the issuer's keys could not be loaded yet")
        if "kid" not in header and len(self.keys) == 1:
            return next(iter(self.keys.values()))
        if header.get("kid") not in self.keys:
            raise UnknownKey("the token is refused: its key is not one of the issuer's keys")
        return self.keys[header.get("kid")]


def _ms(seconds: Any) -> int | None:
    return int(seconds * 1000) if type(seconds) in (int, float) and 0 <= seconds < SECONDS_MAX else None


def _refused(why: str, user: str = "") -> LoginFailed:
    return LoginFailed(f"the token is refused: {why}", user=user)
