"""DismissLosses, an API of Odradek's own: an operator has seen that records were lost in an election."""

from __future__ import annotations

from odradek.core.wire.schema import array, boolean, int16, int64, message


@message(key=20030, versions=(0, 0), flexible=0)
class DismissLossesRequest:
    """Stop reporting these losses of the broker that gets the request.  `numbers` are those of DescribeNodeState;
    unknown ones are ignored.  `unlisted` also dismisses the losses that it has only counted."""

    numbers: tuple[int, ...] = array(int64)
    unlisted: bool = boolean()


@message(key=20030, versions=(0, 0), flexible=0)
class DismissLossesResponse:
    """The error code of the dismissal. It is KAFKA_STORAGE_ERROR if the disk is full: a restart may then bring the
    reports back."""

    error_code: int = int16()
