"""DescribeGroupHistory, an API of Odradek's own: what has happened to a group, for `odradek group explain`."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import bytes_, int16, int32, string


@body_of(ApiKey.DESCRIBE_GROUP_HISTORY)
class DescribeGroupHistoryRequest:
    """Request the history of a group of any type from its coordinator."""

    group_id: str = string()


@body_of(ApiKey.DESCRIBE_GROUP_HISTORY)
class DescribeGroupHistoryResponse:
    """The response to DescribeGroupHistory. `history` describes what has happened to the group, as a JSON object in
    UTF-8 to which a later release may add fields. It is empty after an error.

    A group that no longer exists may still have a history; its state is then `Dead`. If neither the group nor a history
    exists, the error is GROUP_ID_NOT_FOUND.
    """

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    group_id: str = string()
    group_state: str = string()
    history: bytes = bytes_()
