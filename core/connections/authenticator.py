"""Gives each connection of a node the way in which it proves who it is: a certificate, a SASL login, or none.

Knows: the mechanisms and rules of each listener.  Does not know: the steps of a login, TLS.
Invariant: a connection that belongs to no known listener is closed.  A node without security has no authenticator.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from odradek.core import events as ev
from odradek.core.config.authentication import OAUTHBEARER, PLAIN, ListenerSettings
from odradek.core.config.jaas import plain_users
from odradek.core.config.principal_rules import RULES, rules_of, user_of
from odradek.core.config.secured import accepting, mechanisms, own_logins
from odradek.core.connections.accounts import Accounts
from odradek.core.connections.login import Login
from odradek.core.connections.session import Session
from odradek.core.machine import Out
from odradek.core.quorum.tokens import SECRET, TokenRules
from odradek.core.security.repeats import Repeats
from odradek.core.security.sasl.bearer import KEY_WANTED, BearerVerifier, UnknownKey
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.exchange import LoginFailed, Verifier
from odradek.core.security.sasl.plain import PlainVerifier
from odradek.core.security.sasl.proving import OwnCredentials
from odradek.core.security.sasl.scram import SCRAMS, ScramVerifier
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.broker import Broker


class SaslListener:
    """One listener with SASL.  `waiting` has its connections that have not logged in, the oldest first."""

    def __init__(self, settings: ListenerSettings, of_quorum: bool) -> None:
        self.of_quorum = of_quorum
        self.mechanisms = mechanisms(settings)
        self.session_ms: dict[str, int] = {
            one: settings.of(one)["connections.max.reauth.ms"] for one in self.mechanisms
        }
        self.frame_bytes_max: int = settings["sasl.server.max.receive.size"]
        self.delay_ms: int = settings["connection.failed.authentication.delay.ms"]
        self.waiting: dict[Login, None] = {}
        self.shared: dict[str, Verifier] = {}
        """The verifiers that have no state of an exchange."""
        if PLAIN in self.mechanisms:
            self.shared[PLAIN] = PlainVerifier(plain_users(settings))
        if OAUTHBEARER in self.mechanisms:
            from odradek.core.security.sasl.web_tokens import WebTokens  # noqa: PLC0415 - costs time and memory

            self.web_tokens = WebTokens(settings.of(OAUTHBEARER))
            self.shared[OAUTHBEARER] = BearerVerifier(self.web_tokens.check)


class Authenticator:
    """`secret` is the key of all nonces.  `own` has what this node logs in with, by the listener of other nodes."""

    def __init__(self, broker: Broker, secret: bytes) -> None:
        config, settings = broker.config, ListenerSettings(broker.config.properties)
        self.broker = broker
        self._entropy = Entropy(secret)
        self.tokens = TokenRules(settings, broker.limits, self._entropy) if settings[SECRET] else None
        self.own = {one.listener: OwnCredentials(one, self._entropy) for one in own_logins(config)}
        self.listeners = {
            one.listener: SaslListener(one, one.listener in config.controller_listener_names)
            for one in accepting(config, "SASL")
        }
        self._rules = {one.listener: rules_of(one) for one in accepting(config, "SSL")}
        self._accounts = Accounts(broker, self.tokens)
        self._failures = Repeats()

    def opened(self, session: Session, subject: str | None, now: Now, out: Out) -> None:
        """A connection was accepted; `subject` is that of its verified certificate."""
        listener = self.listeners.get(session.listener)
        if listener is not None:
            if len(listener.waiting) >= self.broker.limits.logins_max:
                next(iter(listener.waiting)).end("too many connections have not logged in", now, out)
            Login(self, listener, session, now)
        elif not session.listener and self.broker.config.secured:
            session.close(out)
        elif subject is not None:
            user = user_of(self._rules[session.listener], subject)
            if user is None:
                self.failed(session, LoginFailed(f"no rule of {RULES} matches", user=subject), now, out)
                session.close(out)
            else:
                session.principal = f"User:{user}"

    def verifier(self, listener: SaslListener, mechanism: str) -> Verifier:
        """The server's side of a new exchange."""
        scram = SCRAMS.get(mechanism)
        if scram is None:
            return listener.shared[mechanism]
        return ScramVerifier(scram, self._entropy.nonce(), partial(self._accounts.find, scram, listener.of_quorum))

    def failed(self, session: Session, failure: LoginFailed, now: Now, out: Out) -> None:
        """Report who could not log in, from where, and why."""
        about = {"user": failure.user, "peer": session.peer[0], "listener": session.listener, "why": failure.why}
        out.note("login failed", **self._failures.fields(now.mono, **about))
        if isinstance(failure, UnknownKey):
            out.note(KEY_WANTED, level="debug", listener=session.listener)

    def provided(self, event: ev.Provided, now: Now, out: Out) -> None:
        """The driver has read something of an identity provider."""
        if event.keys:
            self.listeners[event.listener].web_tokens.trust(event.keys)
        if event.token:
            self.own[event.listener].token = event.token
