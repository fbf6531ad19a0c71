"""DescribeNodeState, an API of Odradek's own: what a node reports about itself to `odradek cluster health`."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import bytes_, int16, int32, string


@body_of(ApiKey.DESCRIBE_NODE_STATE)
class DescribeNodeStateRequest:
    """Request the state of the node that gets the request.  Every listener serves it, also without a quorum."""


@body_of(ApiKey.DESCRIBE_NODE_STATE)
class DescribeNodeStateResponse:
    """`state` is a JSON object in UTF-8, to which a later release may add fields.  It is empty after an error."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    state: bytes = bytes_()
