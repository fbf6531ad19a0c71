"""DismissLosses, an API of Odradek's own: an operator has seen that records were lost in an election."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, int16, int64


@body_of(ApiKey.DISMISS_LOSSES)
class DismissLossesRequest:
    """Tell a broker to stop reporting records that it lost in unclean elections. `numbers` identify the losses, as
    DescribeNodeState lists them; unknown numbers are ignored. `unlisted` also dismisses the losses that the broker has
    only counted, because its list was full."""

    numbers: tuple[int, ...] = array(int64)
    unlisted: bool = boolean()


@body_of(ApiKey.DISMISS_LOSSES)
class DismissLossesResponse:
    """The error code of the dismissal. It is KAFKA_STORAGE_ERROR if the disk is full: a restart may then bring the
    reports back."""

    error_code: int = int16()
