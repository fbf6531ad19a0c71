"""Authentication: SaslHandshake and SaslAuthenticate."""

from __future__ import annotations

from odradek.core.wire.schema import array, bytes_, int16, int64, message, string


@message(key=17, versions=(0, 1))
class SaslHandshakeRequest:
    """Choose a SASL mechanism."""

    mechanism: str = string()


@message(key=17, versions=(0, 1))
class SaslHandshakeResponse:
    """The SASL mechanisms that are enabled. They are listed even if the handshake succeeded."""

    error_code: int = int16()
    mechanisms: tuple[str, ...] = array(string)


@message(key=36, versions=(0, 2), flexible=2)
class SaslAuthenticateRequest:
    """The client's next token for the chosen mechanism."""

    auth_bytes: bytes = bytes_()


@message(key=36, versions=(0, 2), flexible=2)
class SaslAuthenticateResponse:
    """The server's token, and the lifetime of the session."""

    error_code: int = int16()
    error_message: str | None = string(nullable=True)
    auth_bytes: bytes = bytes_()
    session_lifetime_ms: int = int64(since=1, ignorable=True)
