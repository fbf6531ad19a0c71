"""This module lists heartbeats that no consumer, share or streams group may accept, each with the error that it must
get.

Invariant: each request differs in one respect from a correct one.
"""

from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire import streams
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequest
from odradek.core.wire.share import ShareGroupHeartbeatRequest

REBALANCE_MS: Final = 5000

Fields = dict[str, Any]


class Malformed(NamedTuple):
    """This is an invalid heartbeat, described by how it differs from the correct first heartbeat of a member."""

    kind: type[Any]
    """The class of the request."""
    fields: Fields
    """The fields that replace those of the correct heartbeat."""
    code: ErrorCode = ErrorCode.INVALID_REQUEST
    """The error that the response must have."""


def topology(*sources: str, **fields: Any) -> streams.StreamsGroupHeartbeatRequestTopology:
    """Build the Kafka Streams topology for a heartbeat, with one subtopology that reads the topics `sources`. `fields`
    are further fields of that subtopology."""
    part = streams.StreamsGroupHeartbeatRequestSubtopology(subtopology_id="0", source_topics=sources, **fields)
    return streams.StreamsGroupHeartbeatRequestTopology(subtopologies=(part,))


CONSUMER, SHARE = ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest
STREAMS: Final = streams.StreamsGroupHeartbeatRequest
NO_TASKS: Final[Fields] = {"active_tasks": (), "standby_tasks": (), "warmup_tasks": ()}

JOINING: Final[dict[type[Any], Fields]] = {
    CONSUMER: {"rebalance_timeout_ms": REBALANCE_MS, "subscribed_topic_names": ("a",), "topic_partitions": ()},
    SHARE: {"subscribed_topic_names": ("a",)},
    STREAMS: {"rebalance_timeout_ms": REBALANCE_MS, "process_id": "p", "topology": topology("a"), **NO_TASKS},
}


def first_heartbeat(kind: type[Any], group: str, fields: Fields) -> Any:
    """Build the heartbeat with which a member joins. `fields` override its usual values."""
    return kind(**{"group_id": group, "member_id": "m", **JOINING[kind], **fields})


def _cannot_run(*sources: str, **fields: Any) -> Malformed:
    return Malformed(STREAMS, {"topology": topology(*sources, **fields)}, ErrorCode.STREAMS_INVALID_TOPOLOGY)


def _internal(partitions: int) -> tuple[streams.StreamsGroupHeartbeatRequestTopicInfo]:
    return (streams.StreamsGroupHeartbeatRequestTopicInfo(name="b", partitions=partitions),)


_TASKS: Final = (streams.StreamsGroupHeartbeatRequestTaskIds(subtopology_id="0"),)
_STAYING: Final[Fields] = {"member_epoch": 1, "topology": None}

MALFORMED: Final = (
    *[Malformed(kind, {field: " "}) for kind in JOINING for field in ("member_id", "rack_id")],
    *[Malformed(kind, {"member_id": ""}) for kind in JOINING],
    *[Malformed(kind, {"instance_id": ""}) for kind in (CONSUMER, STREAMS)],
    *[Malformed(kind, {"rebalance_timeout_ms": -1}) for kind in (CONSUMER, STREAMS)],
    *[Malformed(kind, {"member_epoch": epoch}) for kind in (CONSUMER, SHARE) for epoch in (-2, -3)],
    *[Malformed(STREAMS, _STAYING | {"member_epoch": epoch}) for epoch in (0, -2, -3)],
    *[Malformed(kind, {"subscribed_topic_names": None}) for kind in (CONSUMER, SHARE)],
    Malformed(CONSUMER, {"topic_partitions": None}),
    Malformed(CONSUMER, {"server_assignor": "none"}, ErrorCode.UNSUPPORTED_ASSIGNOR),
    Malformed(CONSUMER, {"subscribed_topic_regex": "("}, ErrorCode.INVALID_REGULAR_EXPRESSION),
    Malformed(STREAMS, {"member_epoch": 1}),
    Malformed(STREAMS, {"active_tasks": _TASKS}),
    Malformed(STREAMS, _STAYING | {"standby_tasks": None}),
    Malformed(STREAMS, {"topology": topology("a", source_topic_regex=("a.*",))}),
    _cannot_run(),
    _cannot_run("__consumer_offsets"),
    _cannot_run("a b"),
    _cannot_run("a", state_changelog_topics=_internal(1)),
    _cannot_run("a", repartition_source_topics=_internal(-1)),
    _cannot_run("a", repartition_source_topics=_internal(0)),
    *[
        _cannot_run("a", copartition_groups=(streams.CopartitionGroup(**{field: (1,)}),))
        for field in ("source_topics", "source_topic_regex", "repartition_source_topics")
    ],
)

OVERSIZED: Final = (
    Malformed(CONSUMER, {"subscribed_topic_names": ("a",) * 20_001}),
    Malformed(SHARE, {"subscribed_topic_names": ("a",) * 2001}),
    Malformed(STREAMS, _STAYING | {"active_tasks": _TASKS * 20_001}),
    _cannot_run(*["a"] * 10_000),
)
"""Heartbeats that exceed a bound of the broker by one entry."""
