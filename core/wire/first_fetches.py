"""ReportFirstFetches, with which a broker reports where consumers have begun to read. This API is Odradek's own."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, int16, int32, int64, string, struct, uuid


@struct
class FirstFetch:
    """The first fetch of one partition on one connection, with the identity of its client."""

    user: str = string()
    host: str = string()
    client_id: str = string()
    topic_id: bytes = uuid()
    partition_index: int = int32()
    log_start_offset: int = int64()
    fetch_offset: int = int64()


@body_of(ApiKey.REPORT_FIRST_FETCHES)
class ReportFirstFetchesRequest:
    """Carries the first fetches that one broker has served. Only brokers with `emulate.kafka` send it."""

    fetches: tuple[FirstFetch, ...] = array(FirstFetch)


@body_of(ApiKey.REPORT_FIRST_FETCHES)
class ReportFirstFetchesResponse:
    """Acknowledges a report."""

    error_code: int = int16()
