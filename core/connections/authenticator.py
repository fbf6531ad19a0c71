"""This module decides how each new connection authenticates: with a certificate, with a SASL login, or not at all.

The driver handles TLS, and `login` the steps of a SASL login.

Invariant: a connection that belongs to no known listener is closed.  A node without security has no authenticator.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from odradek.core import events as ev
from odradek.core.base.client_notes import ClientEvent, ClientIdentity, NoteKind
from odradek.core.base.machine import Out
from odradek.core.base.notes import LOGIN_FAILED
from odradek.core.config.authentication import OAUTHBEARER, PLAIN, ListenerSettings
from odradek.core.config.jaas import plain_users
from odradek.core.config.principal_rules import RULES, rules_of, user_of
from odradek.core.config.secured import accepting, mechanisms, own_logins
from odradek.core.connections.login import Login
from odradek.core.connections.ports import LoginServices
from odradek.core.connections.revocations import Revocations
from odradek.core.connections.scram_keys import ScramKeyLookup
from odradek.core.connections.session import Session
from odradek.core.controller.access.tokens import SECRET, TokenRules
from odradek.core.security.sasl.bearer import KEY_WANTED, BearerVerifier, UnknownKey
from odradek.core.security.sasl.entropy import Entropy
from odradek.core.security.sasl.exchange import LoginFailed, Verifier
from odradek.core.security.sasl.plain import PlainVerifier
from odradek.core.security.sasl.proving import OwnCredentials
from odradek.core.security.sasl.scram import SCRAMS, ScramVerifier
from odradek.core.types import MS, Now

PREVIOUS_PASSWORD_MS: Final = 300_000
"""For this long after `sasl.password.file` has changed, the previous password still works between nodes, whose files
change at different moments."""


class FailedLogin(NamedTuple):
    """What is known about a client that has failed to authenticate."""

    host: str
    listener: str
    why: str
    user: str = ""
    """The name that the client claimed; empty if it did not get that far."""
    client_id: str | None = None


class SaslListener:
    """The settings and the unauthenticated connections of one SASL listener."""

    def __init__(self, settings: ListenerSettings, is_controller_listener: bool) -> None:
        self.is_controller_listener = is_controller_listener
        """Whether this is a controller listener."""
        self.name = settings.listener
        self.mechanisms = mechanisms(settings)
        self.session_ms: dict[str, int] = {
            mechanism: settings.of(mechanism)["connections.max.reauth.ms"] for mechanism in self.mechanisms
        }
        self.frame_bytes_max: int = settings["sasl.server.max.receive.size"]
        self.delay_ms: int = settings["connection.failed.authentication.delay.ms"]
        self.waiting: dict[Login, None] = {}
        """The connections that have not logged in yet, oldest first."""
        self.shared: dict[str, Verifier] = {}
        """The verifiers that keep no state between messages, so that all connections can share them; by mechanism."""
        if PLAIN in self.mechanisms:
            self.shared[PLAIN] = PlainVerifier(plain_users(settings))
        if OAUTHBEARER in self.mechanisms:
            from odradek.core.security.sasl.web_tokens import WebTokens  # noqa: PLC0415 - costs time and memory

            self.web_tokens = WebTokens(settings.of(OAUTHBEARER))
            self.shared[OAUTHBEARER] = BearerVerifier(self.web_tokens.check)

    def login_to_displace(self) -> Login:
        """Return the oldest connection that has not logged in. Those that claim to be nodes come last."""
        return next((login for login in self.waiting if not login.may_be_node), next(iter(self.waiting)))


class Authenticator:
    """The authentication of one node.  `secret` is the key from which all nonces are derived."""

    def __init__(self, broker: LoginServices, secret: bytes) -> None:
        config, settings = broker.config, ListenerSettings(broker.config.properties)
        self.broker = broker
        self._entropy = Entropy(secret)
        self.tokens = TokenRules(settings, broker.limits, self._entropy) if settings[SECRET] else None
        self.own = {login.listener: OwnCredentials(login, self._entropy) for login in own_logins(config)}
        """The credentials with which this node logs in to other nodes, by the name of their listener."""
        self.listeners = {
            sasl.listener: SaslListener(sasl, sasl.listener in config.controller_listener_names)
            for sasl in accepting(config, "SASL")
        }
        self.overdue: dict[Session, Login] = {}
        """The first logins that have taken longer than `limits.login_ms_max`, oldest first."""
        self.revocations = Revocations(broker)
        self._rules = {ssl.listener: rules_of(ssl) for ssl in accepting(config, "SSL")}
        self._scram_keys = ScramKeyLookup(broker, self.tokens)
        self.on_failure: Callable[[FailedLogin, Now, Out], None] | None = None
        """If set, it is called for each failed SASL login and TLS handshake."""

    def opened(self, session: Session, subject: str | None, now: Now, out: Out) -> None:
        """Begin the authentication of a connection that was accepted. `subject` is the subject of its verified
        certificate, if it has one."""
        listener = self.listeners.get(session.listener)
        if listener is not None:
            if len(listener.waiting) >= self.broker.limits.logins_max:
                why = f"too many connections have not logged in: a listener allows {len(listener.waiting)}"
                listener.login_to_displace().end(why, now, out)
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
        """Return the server's side of a new SASL exchange."""
        scram = SCRAMS.get(mechanism)
        if scram is None:
            return listener.shared[mechanism]
        serves_nodes = listener.is_controller_listener or listener.name == self.broker.config.inter_broker_listener_name
        find = partial(self._scram_keys.find, scram, listener.is_controller_listener, serves_nodes)
        return ScramVerifier(scram, self._entropy.nonce(), find)

    def failed(self, session: Session, failure: LoginFailed, now: Now, out: Out) -> None:
        """Log a failed login with its user, address and reason."""
        about = {"user": failure.user, "peer": session.peer[0], "listener": session.listener, "why": failure.why}
        out.note(LOGIN_FAILED, level="warning", **about)
        if failure.user:
            client = ClientIdentity(host=session.peer[0], client_id=session.client_id)
            self.broker.client_notes.add(ClientEvent(NoteKind.LOGIN_FAILED, client, reason=failure.user), now.mono)
        if self.on_failure is not None:
            client_id = session.calls[0].client_id if session.calls else None
            login = FailedLogin(session.peer[0], session.listener, failure.why, failure.user, client_id)
            self.on_failure(login, now, out)
        if isinstance(failure, UnknownKey):
            out.note(KEY_WANTED, level="debug", listener=session.listener)

    def handshake_failed(self, event: ev.HandshakeFailed, now: Now, out: Out) -> None:
        """Report a failed TLS handshake to `on_failure`.  The driver has logged it already."""
        if self.on_failure is not None:
            self.on_failure(FailedLogin(event.host, event.listener, f"TLS: {event.why}"), now, out)

    def provided(self, event: ev.Provided, now: Now, out: Out) -> None:
        """The driver has read signing keys, a token or the password of this node: use them from now on."""
        if event.keys:
            self.listeners[event.listener].web_tokens.trust(event.keys)
        if event.token:
            self.own[event.listener].token = event.token
        if event.password:
            self._change_password(event.password, now)

    def _change_password(self, password: str, now: Now) -> None:
        broker = self.broker
        user = ListenerSettings(broker.config.properties).user_of_password_file
        previous = self._scram_keys.own_passwords.get(user, "")
        if previous and broker.ready and broker.metadata.is_alone:
            previous = ""  # No other node needs it.
        self._scram_keys.own_passwords[user] = password
        self._scram_keys.previous_password = previous
        for credentials in self.own.values():
            if credentials.user == user:
                credentials.use_password(password, previous)
        if previous:
            broker.timers.set(self, now.mono + PREVIOUS_PASSWORD_MS * MS)

    def expire(self, now: Now, out: Out) -> None:
        """End the use of the previous password."""
        self._scram_keys.previous_password = ""
        for credentials in self.own.values():
            credentials.previous_password = ""
