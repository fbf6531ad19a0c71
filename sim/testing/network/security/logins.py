"""This module answers the SASL requests of a service in place of a node, whose listener has no SASL.

PLAIN and OAUTHBEARER accept any credentials. SCRAM cannot, because the server must prove that it knows the password.

Invariant: all other requests pass unchanged, and are not held back once their API key is known.
"""

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.exchange import MESSAGE_BYTES_MAX, AuthenticatedIdentity, LoginFailed
from odradek.core.security.sasl.scram import ITERATIONS_MIN, SCRAMS, KeysAndIdentity, ScramKeys, ScramVerifier
from odradek.core.wire.frames import Request, UnsupportedApi, decode_request, encode_response, payload
from odradek.core.wire.primitives import WireError
from odradek.core.wire.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

SASL_HANDSHAKE: Final = 17
SASL_AUTHENTICATE: Final = 36
MECHANISMS: Final = ("PLAIN", *SCRAMS, "OAUTHBEARER")
HEAD_BYTES: Final = 6
"""A request begins with four bytes for its size, and two for its API key."""
SALT: Final = b"the salt of a test"
NONCE: Final = "thenonceofatest"


class Login:
    """This class takes the SASL requests out of one connection. `passwords` has the password of each SCRAM user, and
    `respond` sends bytes to the client."""

    def __init__(self, passwords: Mapping[str, str], respond: Callable[[bytes], None]) -> None:
        self._passwords = passwords
        self._respond = respond
        self._unread = bytearray()
        self._bytes_to_pass = 0
        """How much is still to come of a request for the node."""
        self._mechanism = ""
        self._scram: ScramVerifier | None = None
        self._expects_bare_token = False
        """After version 0 of SaslHandshake, the messages of the mechanism come without a request around them."""

    def filter(self, data: bytes) -> bytes:
        """Return those of the client's bytes that are for the node. Raises `LoginFailed` to end the connection."""
        unread = self._unread
        unread += data
        passed = bytearray()
        while len(unread) >= (1 if self._bytes_to_pass else HEAD_BYTES):
            if self._bytes_to_pass:
                size = min(self._bytes_to_pass, len(unread))
                passed += unread[:size]
                del unread[:size]
                self._bytes_to_pass -= size
                continue
            size = 4 + int.from_bytes(unread[:4])
            if not self._expects_bare_token and int.from_bytes(unread[4:6]) not in (SASL_HANDSHAKE, SASL_AUTHENTICATE):
                self._bytes_to_pass = size
            elif size > MESSAGE_BYTES_MAX:
                raise LoginFailed(f"a SASL message has {size} bytes, at most {MESSAGE_BYTES_MAX} are allowed")
            elif size > len(unread):
                break
            else:
                self._handle(bytes(unread[4:size]))
                del unread[:size]
        return bytes(passed)

    def _handle(self, frame: bytes) -> None:
        if self._expects_bare_token:
            self._send_frame(self._step(frame))
            return
        try:
            request = decode_request(memoryview(frame))
        except (WireError, UnsupportedApi) as error:
            raise LoginFailed(f"a SASL request is invalid: {error}") from None
        if request.api_key == SASL_HANDSHAKE:
            self._handshake(request)
        else:
            self._authenticate(request)

    def _handshake(self, request: Request) -> None:
        mechanism = self._mechanism = request.body.mechanism
        code = ErrorCode.NONE if mechanism in MECHANISMS else ErrorCode.UNSUPPORTED_SASL_MECHANISM
        self._send(request, SaslHandshakeResponse(error_code=code, mechanisms=MECHANISMS))
        if code:
            raise LoginFailed(f"the test cluster has no SASL mechanism {mechanism!r:.40}: use {', '.join(MECHANISMS)}")
        self._scram = ScramVerifier(SCRAMS[mechanism], NONCE, self._account) if mechanism in SCRAMS else None
        self._expects_bare_token = request.api_version == 0

    def _authenticate(self, request: Request) -> None:
        try:
            token = self._step(bytes(request.body.auth_bytes))
        except LoginFailed as error:
            code = ErrorCode.SASL_AUTHENTICATION_FAILED
            self._send(request, SaslAuthenticateResponse(error_code=code, error_message=str(error)))
            raise
        self._send(request, SaslAuthenticateResponse(auth_bytes=token))

    def _step(self, token: bytes) -> bytes:
        """Return the server's response to one message of the mechanism."""
        response, identity = self._scram.step(token, 0) if self._scram else (b"", None)
        if self._scram is None or identity is not None:
            self._expects_bare_token = False
        return response

    def _account(self, user: str, is_token: bool, wall: int) -> KeysAndIdentity:
        if user not in self._passwords:
            advice = f"give `sim service` the option --user {user:.80}:PASSWORD, or call world.add_user in a scenario"
            raise LoginFailed(f"the test cluster needs the password of {user:.80} for {self._mechanism}: {advice}")
        return _keys(self._mechanism, self._passwords[user]), AuthenticatedIdentity(f"User:{user}")

    def _send(self, request: Request, body: object) -> None:
        self._send_frame(payload(encode_response(request.api_key, request.api_version, request.correlation_id, body)))

    def _send_frame(self, content: bytes) -> None:
        self._respond(len(content).to_bytes(4) + content)


@lru_cache
def _keys(mechanism: str, password: str) -> ScramKeys:
    scram = SCRAMS[mechanism]
    return scram.keys(scram.salted(password, SALT, ITERATIONS_MIN), SALT, ITERATIONS_MIN)
