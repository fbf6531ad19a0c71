"""Requests forwarded to the controller: Envelope."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import boolean, bytes_, int16, record, string


@record(versions=(0, 0), flexible=0)
class DefaultPrincipalData:
    """The identity of a client. `EnvelopeRequest.request_principal` holds this struct, preceded by its version
    number."""

    type: str = string()
    name: str = string()
    token_authenticated: bool = boolean()


@body_of(ApiKey.ENVELOPE)
class EnvelopeRequest:
    """A request of a client, wrapped by the broker that forwards it."""

    request_data: bytes = bytes_()
    request_principal: bytes | None = bytes_(nullable=True)
    client_host_address: bytes = bytes_()
    forwarding_id: bytes = bytes_(tag=1000)
    """Odradek's own field: random bytes that are the same in each attempt to forward one request."""


@body_of(ApiKey.ENVELOPE)
class EnvelopeResponse:
    """The controller's response to the wrapped request."""

    response_data: bytes | None = bytes_(default=None, nullable=True)
    error_code: int = int16()
