"""Authentication: SaslHandshake and SaslAuthenticate."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, bytes_, int16, int64, string


@body_of(ApiKey.SASL_HANDSHAKE)
class SaslHandshakeRequest:
    """Choose a SASL mechanism."""

    mechanism: str = string()


@body_of(ApiKey.SASL_HANDSHAKE)
class SaslHandshakeResponse:
    """The SASL mechanisms that are enabled. They are listed even if the handshake succeeded."""

    error_code: int = int16()
    mechanisms: tuple[str, ...] = array(string)


@body_of(ApiKey.SASL_AUTHENTICATE)
class SaslAuthenticateRequest:
    """The client's next token for the chosen mechanism."""

    auth_bytes: bytes = bytes_()


@body_of(ApiKey.SASL_AUTHENTICATE)
class SaslAuthenticateResponse:
    """The server's token, and the lifetime of the session."""

    error_code: int = int16()
    error_message: str | None = string(nullable=True)
    auth_bytes: bytes = bytes_()
    session_lifetime_ms: int = int64(since=1, ignorable=True)
