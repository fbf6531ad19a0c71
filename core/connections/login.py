"""This module runs the SASL login of one connection, and the re-authentications that renew it (KIP-152, KIP-368).

It decides which request may come when, and when the session ends.  A `Verifier` implements each mechanism.

    NEW ──handshake──▶ EXCHANGING ──proven──▶ LOGGED_IN ──handshake──▶ EXCHANGING …
     └──────────────────────┴──wrong──▶ REFUSED ──delay, respond──▶ closed

Invariant: unless a login is in force, the `Login` is the `pending_login` of its session, and only the requests of a
login are decoded.  After the first login the principal never changes.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import LOGGED_IN, LOGGED_IN_AGAIN
from odradek.core.config.setting import INT_MAX, shown
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Send
from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.bearer import KeysNotLoaded
from odradek.core.security.sasl.exchange import AuthenticatedIdentity, LoginFailed, Verifier
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.frames import API_VERSIONS
from odradek.core.wire.sasl import SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse

if TYPE_CHECKING:
    from odradek.core.connections.authenticator import Authenticator, SaslListener

HANDSHAKE, AUTHENTICATE = 17, 36
FRAMES_MAX: Final = 8
"""The maximum number of requests that a connection may send before it has logged in. That allows for ApiVersions up to
three times, a SASL handshake, and two SASL messages."""

HANDSHAKE_BYTES_MAX: Final = 4096
LINGER_MS: Final = 1000
"""How long the node waits between the error response to a failed login and closing the connection, in milliseconds.
Without the wait, kafka-python drops the response."""

RENEW_MS_MIN: Final = 1000
"""The minimum time between two SASL re-authentications of a connection, in milliseconds. If half of the session's
lifetime is shorter, that is the minimum instead."""


class LoginStage(Enum):
    """The stage of a SASL login. Each value describes what the login waits for in that stage."""

    NEW = "a handshake"
    EXCHANGING = "the next message of the mechanism"
    LOGGED_IN = "the end of the session"
    REFUSED = "the time to answer and close"


class Login:
    """The SASL state of one connection.

    It has one timer, which stands for the time from which the first login is overdue, the end of the session, or the
    delay after a failure. An overdue login goes on, because a Java consumer advances its login only while it polls.
    """

    def __init__(self, owner: Authenticator, listener: SaslListener, session: Session, now: Now) -> None:
        self._owner = owner
        self._broker = owner.broker
        self._listener = listener
        self._session = session
        self.stage = LoginStage.NEW
        self._mechanism = ""
        self._verifier: Verifier | None = None
        self._raw = False
        """Whether SASL messages come without a request header, as they do after version 0 of the handshake."""
        self._frames = 0
        self._logins = 0
        self._renew_from: Instant | None = None
        """The earliest time at which the client may re-authenticate; None while the session has no end."""
        self._refusal: tuple[Call, Any] | None = None
        session.login = session.pending_login = self
        listener.waiting[self] = None
        self._broker.timers.set(self, now.mono + self._broker.limits.login_ms_max * MS)

    @property
    def may_be_node(self) -> bool:
        """Whether the connection is in the reserve, with the claim to be a node's."""
        return self._session.may_be_node

    def admits(self, frame: memoryview, now: Now, out: Out) -> bool:
        """Return whether the node may decode and serve this frame, which arrived while the connection is not logged in.

        On False, the caller must do nothing more: this method has dropped the frame, closed the connection, or
        processed the frame as a SASL message without a request header.
        """
        self._frames += 1
        if self.stage is LoginStage.REFUSED:
            if self._frames > FRAMES_MAX:
                self._session.close_at_once(out)
            return False
        key = AUTHENTICATE if self._raw else int.from_bytes(frame[:2])
        expected = (AUTHENTICATE,) if self.stage is LoginStage.EXCHANGING else (API_VERSIONS, HANDSHAKE)
        max_bytes = self._listener.frame_bytes_max if key == AUTHENTICATE else HANDSHAKE_BYTES_MAX
        if key not in expected and self._logins:
            out.note("session expired, connection closed", principal=self._session.principal, conn=self._session.conn)
            self._session.close(out)
        elif key not in expected:
            self.end("a request came before the login: the client's security.protocol must be one with SASL", now, out)
        elif len(frame) > max_bytes or self._frames > FRAMES_MAX:
            bounds = f"a connection may send {FRAMES_MAX}, and this one may have {max_bytes} bytes"
            self.end(f"too many or too large requests before the login: {bounds}", now, out)
        elif self._raw:
            self._step(None, bytes(frame), now, out)
        else:
            return True
        return False

    def serve(self, call: Call[Any], now: Now, out: Out) -> bool:
        """Serve a SaslHandshake or SaslAuthenticate request; False if it is not expected in this stage."""
        may_renew = self.stage is LoginStage.LOGGED_IN and self._renew_from is not None and now.mono >= self._renew_from
        if call.api_key == AUTHENTICATE and self.stage is LoginStage.EXCHANGING:
            self._step(call, bytes(call.body.auth_bytes), now, out)
        elif call.api_key == HANDSHAKE and (self.stage is LoginStage.NEW or (may_renew and call.version > 0)):
            self._handshake(call, now, out)
        else:
            return False
        return True

    def _handshake(self, call: Call[SaslHandshakeRequest], now: Now, out: Out) -> None:
        mechanism = call.body.mechanism
        response = SaslHandshakeResponse(mechanisms=(self._mechanism,) if self._logins else self._listener.mechanisms)
        if mechanism not in response.mechanisms:
            response.error_code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            why = f"the mechanism '{shown(mechanism, 40)}' is not one of {', '.join(response.mechanisms)}"
            self._refuse(call, response, LoginFailed(why), now, out)
            return

        self.stage, self._mechanism, self._raw = LoginStage.EXCHANGING, mechanism, call.version == 0
        self._verifier = self._owner.verifier(self._listener, mechanism)

        self._broker.reply(call, response, out)

    def _step(self, call: Call | None, message: bytes, now: Now, out: Out) -> None:
        assert self._verifier is not None
        session = self._session
        try:
            server_message, identity = self._verifier.step(message, now.wall)
            if (
                identity
                and self._logins
                and (identity.principal, identity.by_token) != (session.principal, session.by_token)
            ):
                raise LoginFailed("a connection cannot change its principal", user=identity.principal)
        except KeysNotLoaded as failure:  # Clients give up after an error response, but reconnect after a closing.
            self._refuse(None, None, failure, now, out)
            return
        except LoginFailed as failure:
            code, text = ErrorCode.SASL_AUTHENTICATION_FAILED, f"Authentication failed: {failure}"
            self._refuse(call, SaslAuthenticateResponse(error_code=code, error_message=text), failure, now, out)
            return

        lifetime_ms = 0 if identity is None else self._begin_session(identity, now, out)

        if call is None:
            out.do(Send(session.conn, (len(server_message).to_bytes(4) + server_message,)))
        else:
            response = SaslAuthenticateResponse(
                error_message=None, auth_bytes=server_message, session_lifetime_ms=lifetime_ms
            )
            self._broker.reply(call, response, out)

    def _begin_session(self, identity: AuthenticatedIdentity, now: Now, out: Out) -> int:
        """Begin an authenticated session, and return its lifetime in ms, 0 for no end.  The lifetime is at most
        `INT_MAX`, because JavaScript's timers overflow beyond that."""
        session = self._session
        bounds_ms = (self._listener.session_ms[self._mechanism], identity.until and max(identity.until - now.wall, 1))
        lifetime_ms = min((min(bound_ms, INT_MAX) for bound_ms in bounds_ms if bound_ms), default=0)
        self._stop_waiting()
        if lifetime_ms:
            self._broker.timers.set(self, now.mono + lifetime_ms * MS)
            self._renew_from = now.mono + (min(RENEW_MS_MIN, lifetime_ms // 2) * MS if self._logins else 0)
        session.principal, session.by_token, session.pending_login = identity.principal, identity.by_token, None
        self.stage, self._verifier, self._raw, self._frames = LoginStage.LOGGED_IN, None, False, 0
        self._logins += 1
        self._owner.revocations.watch(session, identity.credential)
        about = {"conn": session.conn, "principal": identity.principal, "peer": session.peer[0]}
        out.note(LOGGED_IN if self._logins == 1 else LOGGED_IN_AGAIN, level="debug", **about)
        return lifetime_ms

    def _refuse(
        self,
        call: Call | None,
        response: SaslHandshakeResponse | SaslAuthenticateResponse | None,
        failure: LoginFailed,
        now: Now,
        out: Out,
    ) -> None:
        """Fail the login. Both the error response and the closing of the connection are delayed, so that guessing
        passwords is slow (KAFKA-10798)."""
        self.stage, self._session.pending_login = LoginStage.REFUSED, self
        self._session.held.clear()
        self._refusal = None if call is None else (call, response)
        self._broker.timers.set(self, now.mono + self._listener.delay_ms * MS)
        self._owner.failed(self._session, failure, now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: send a delayed error response, close the connection, require a new login because the
        session has ended, or mark the first login as overdue."""
        if self._refusal is not None:
            refusal, self._refusal = self._refusal, None
            self._broker.timers.set(self, now.mono + LINGER_MS * MS)
            self._broker.reply(*refusal, out)
        elif self.stage is LoginStage.REFUSED:
            self._session.close_at_once(out)  # The requests before the login have responses, and later ones get none.
        elif self._logins:
            self._session.pending_login = self
        else:
            self._owner.overdue[self._session] = self

    def end(self, why: str, now: Now, out: Out) -> None:
        """Close the connection without a response."""
        self._stop_waiting()
        self._owner.failed(self._session, LoginFailed(why), now, out)
        self._session.close(out)

    def closed(self) -> None:
        """Cancel the timer and detach from the session, because the connection has closed."""
        self._stop_waiting()
        self._owner.revocations.forget(self._session)
        self._session.login = self._session.pending_login = None

    def _stop_waiting(self) -> None:
        self._listener.waiting.pop(self, None)
        self._owner.overdue.pop(self._session, None)
        self._broker.timers.cancel(self)
