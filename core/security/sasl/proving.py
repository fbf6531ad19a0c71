"""This module is the client's side of a SASL login, used by nodes, commands and simulated clients alike.

It produces the SaslHandshake and SaslAuthenticate requests and consumes their responses.  The caller owns the
connection.

Invariant: a login is complete only when the mechanism is; with SCRAM, only after the server has authenticated itself
too.
"""

from collections.abc import Hashable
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
from odradek.core.wire.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

RENEW_PERCENT: Final = 80
"""A client re-authenticates after this percentage of its session lifetime has passed (KIP-368)."""


class LoginAttempt:
    """This is one login in progress."""

    __slots__ = ("_prover", "renew_ms", "request", "uses_previous_password")

    def __init__(self, mechanism: str, prover: Prover, uses_previous_password: bool = False) -> None:
        self.uses_previous_password = uses_previous_password
        self._prover = prover
        self.request: Any = SaslHandshakeRequest(mechanism=mechanism)
        """The request to send next, or None when the login is complete."""
        self.renew_ms = 0
        """The time after a complete login at which the client must log in again, or 0 for never."""

    def on_response(self, body: SaslHandshakeResponse | SaslAuthenticateResponse) -> None:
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

    @property
    def password(self) -> str:
        return self._options["password"]

    def use_password(self, password: str, previous: str = "") -> None:
        """Use this password for the logins that begin from now on."""
        self.previous_password = previous
        """The password to try at a server that refuses the present one; empty if there is none."""
        self._outdated_servers: set[Hashable] = set()
        """The servers at which the next login uses `previous_password`. They are other nodes of the cluster."""
        self._options["password"] = password
        if self.mechanism in SCRAMS:
            self._salted = lru_cache(8)(SCRAMS[self.mechanism].salted)

    def attempt(self, wall: int, server: Hashable = None) -> LoginAttempt:
        """Begin a login. `server` is the same value as for `refused`."""
        uses_previous = bool(self.previous_password) and server in self._outdated_servers
        password = self.previous_password if uses_previous else self._options["password"]
        return LoginAttempt(self.mechanism, self._prover(password, wall), uses_previous)

    def refused(self, attempt: LoginAttempt, server: Hashable) -> None:
        """Record that a login has failed. While there are two passwords, the next login there uses the other one."""
        if attempt.uses_previous_password:
            self._outdated_servers.discard(server)
        elif self.previous_password:
            self._outdated_servers.add(server)

    def _prover(self, password: str, wall: int) -> Prover:
        given = self._options
        if self.mechanism == OAUTHBEARER:
            return BearerProver(self.token or unsigned_token(given.get(UNSIGNED_USER, ""), wall), self.extensions)
        if self.mechanism == PLAIN:
            return PlainProver(self.user, password)
        is_token = given.get("tokenauth", "").lower() == "true"
        salted = partial(self._salted, password)
        return ScramProver(SCRAMS[self.mechanism], self._entropy.nonce(), self.user, salted, is_token)
