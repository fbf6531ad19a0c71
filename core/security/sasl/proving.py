"""This module is the client's side of a SASL login, used by nodes, commands and simulated clients alike.

It produces the SaslHandshake and SaslAuthenticate requests and consumes their responses.  The caller owns the
connection.

Invariant: a login is complete only when the mechanism is; with SCRAM, only after the server has authenticated itself
too.
"""

from functools import lru_cache, partial
from typing import Any, Final

from odradek.core.config.authentication import OAUTHBEARER, PLAIN, ListenerSettings
from odradek.core.config.jaas import UNSIGNED_USER, options
from odradek.core.config.setting import shown
from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.bearer import BearerProver, unsigned_token
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.exchange import LoginFailed, MechanismDisabled, Prover
from odradek.core.security.sasl.plain import PlainProver
from odradek.core.security.sasl.scram import SCRAMS, ScramProver
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse

RENEW_PERCENT: Final = 80
"""A client re-authenticates after this percentage of its session lifetime has passed (KIP-368)."""


class LoginAttempt:
    """This is one login in progress."""

    __slots__ = ("_prover", "renew_ms", "request")

    def __init__(self, mechanism: str, prover: Prover) -> None:
        self._prover = prover
        self.request: Any = SaslHandshakeRequest(mechanism=mechanism)
        """The request to send next, or None when the login is complete."""
        self.renew_ms = 0
        """The time after a complete login at which the client must log in again, or 0 for never."""

    def on_response(self, body: Any) -> None:
        """Process the response to `request`, and set `request` to the next one. Raises `LoginFailed`."""
        if isinstance(body, SaslHandshakeResponse):
            if body.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM:
                raise MechanismDisabled(
                    f"{self.request.mechanism} is not enabled: use {shown(', '.join(body.mechanisms))}"
                )
            if body.error_code:
                raise LoginFailed("the listener expects no SASL login: check security.protocol and the port")
            message: bytes | None = self._prover.first()
        elif body.error_code:
            raise LoginFailed(shown(body.error_message or f"error code {body.error_code}", 500))
        else:
            message = self._prover.step(bytes(body.auth_bytes))
            self.renew_ms = (max(body.session_lifetime_ms, 0) * RENEW_PERCENT + 99) // 100
        self.request = None if message is None else SaslAuthenticateRequest(auth_bytes=message)


class OwnCredentials:
    """This class holds the credentials with which a client logs in."""

    def __init__(self, settings: ListenerSettings, entropy: Entropy) -> None:
        self.mechanism = settings.mechanism
        self.token = ""
        """The current token for OAUTHBEARER. The owner of this object sets it."""
        self._options = options(settings)
        self.extensions = {
            key.removeprefix("extension_"): value
            for key, value in self._options.items()
            if key.startswith("extension_")
        }
        """The SASL extensions that OAUTHBEARER sends with the token (KIP-342)."""
        self._entropy = entropy
        self.user = self._options.get("username", "")
        self.use_password(self._options.get("password", ""))

    def use_password(self, password: str) -> None:
        """Use this password for the logins that begin from now on."""
        self._options["password"] = password
        if self.mechanism in SCRAMS:
            self._salted = lru_cache(4)(partial(SCRAMS[self.mechanism].salted, password))

    def attempt(self, wall: int) -> LoginAttempt:
        """Begin a login."""
        return LoginAttempt(self.mechanism, self._prover(wall))

    def _prover(self, wall: int) -> Prover:
        given = self._options
        if self.mechanism == OAUTHBEARER:
            return BearerProver(self.token or unsigned_token(given.get(UNSIGNED_USER, ""), wall), self.extensions)
        if self.mechanism == PLAIN:
            return PlainProver(given["username"], given["password"])
        is_token = given.get("tokenauth", "").lower() == "true"
        return ScramProver(SCRAMS[self.mechanism], self._entropy.nonce(), given["username"], self._salted, is_token)
