"""DescribeNodeState, an API of Odradek's own: what a node reports about itself to `odradek cluster health`, and
from version 1 on, what it has noted about clients."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int8, int16, int32, int64, string

ABOUT_CLIENTS_SINCE = 1
SUBJECT_SINCE = 2

# The values of `subject`.
NOTES = 0
PROGRESS = 1
FETCHES = 2
CONNECTIONS = 3
TAILS = 4

PROGRESS_GROUPS_MAX = 100


@body_of(ApiKey.DESCRIBE_NODE_STATE)
class DescribeNodeStateRequest:
    """Request the state of the node that gets the request.  Every listener serves it, also without a quorum.

    With `about_clients`, the response has the node's notes about clients instead: those about `topics` (None: all),
    about `groups`, and about neither.  With `include_writers` it also has the recent writers of these topics.

    Another `subject` replaces the notes: the `PROGRESS` of the `groups`, the `TAILS` of the logs of the `topics`, the
    last `FETCHES` of their consumers, or the node's `CONNECTIONS`. The last two come in pages, each of which begins at
    `first_connection`.
    """

    about_clients: bool = boolean(since=ABOUT_CLIENTS_SINCE)
    topics: tuple[str, ...] | None = array(string, since=ABOUT_CLIENTS_SINCE, default=None, nullable=True)
    groups: tuple[str, ...] = array(string, since=ABOUT_CLIENTS_SINCE)
    include_writers: bool = boolean(since=ABOUT_CLIENTS_SINCE)
    subject: int = int8(since=SUBJECT_SINCE)
    first_connection: int = int64(since=SUBJECT_SINCE)


@body_of(ApiKey.DESCRIBE_NODE_STATE)
class DescribeNodeStateResponse:
    """`state` is a JSON object in UTF-8, to which a later release may add fields.  It is empty after an error."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    state: bytes = bytes_()
