"""The shapes of request that real clients send, as far as they concern records, offsets and transactions.

Two kinds of test keep `TABLE` true. Java, librdkafka, franz-go (`compat/test_request_shapes.py`) and Kafka Streams
(`jvm/streams/`) must send no shape that it lacks, and plain seeds of the simulator must send every shape that it has
(`sim/test_request_shapes.py`). So a new shape of a real client needs a simulated client that sends it, and judges the
response.

The table has what those tests record, and what the same clients send with other timing or with one more topic.
"""

from collections.abc import Iterable, Sequence
from itertools import product
from typing import Any, Final, NamedTuple

from odradek.core.records.batch import parse
from odradek.core.wire.registry import APIS

NONE: Final = "no partition"
"""Also the shape of an OffsetFetch for all partitions, and of a Fetch that changes nothing in its session."""
ONE: Final = "one partition"
PARTITIONS: Final = "several partitions of a topic"
TOPICS: Final = "several topics"

ALONE: Final = "alone"
BEHIND_SAME: Final = "behind a request of the same API"
BEHIND_OTHER: Final = "behind a request of another API"
"""A request is behind those of its connection whose responses the client has not got yet."""


class Shape(NamedTuple):
    """One trait of a request. The API of a Produce also names the kind of its producer."""

    api: str
    trait: str


def _joined(*traits: str) -> str:
    return ", ".join(traits)


_SIZES: Final = (ONE, PARTITIONS, TOPICS)
_OF_PRODUCE: Final = (*[_joined(*both) for both in product(_SIZES, (ALONE, BEHIND_SAME))], BEHIND_OTHER)
TABLE: Final = {
    "Produce": _OF_PRODUCE,
    "idempotent Produce": _OF_PRODUCE,
    "transactional Produce": _OF_PRODUCE,
    "Fetch": (NONE, *_SIZES, ALONE, BEHIND_SAME, BEHIND_OTHER),
    "ListOffsets": (*_SIZES, ALONE, BEHIND_SAME, BEHIND_OTHER),
    "OffsetForLeaderEpoch": (*_SIZES, ALONE, BEHIND_SAME, BEHIND_OTHER),
    "DeleteRecords": (*_SIZES, ALONE, BEHIND_OTHER),
    "OffsetCommit": (*_SIZES, ALONE, BEHIND_SAME, BEHIND_OTHER),
    "OffsetFetch": (NONE, *_SIZES, ALONE, BEHIND_SAME, BEHIND_OTHER),
    "InitProducerId": (NONE, ALONE, BEHIND_OTHER),
    "AddPartitionsToTxn": (*_SIZES, ALONE, BEHIND_OTHER),
    "AddOffsetsToTxn": (NONE, ALONE, BEHIND_OTHER),
    "TxnOffsetCommit": (*_SIZES, ALONE, BEHIND_OTHER),
    "EndTxn": (NONE, ALONE, BEHIND_OTHER),
}
SHAPES: Final = frozenset(Shape(api, trait) for api, traits in TABLE.items() for trait in traits)

NOT_COMPARED: Final = {
    "Look-ups change nothing. Real clients also send them behind a waiting request, and simulated ones do not.": (
        *("ApiVersions", "Metadata", "FindCoordinator", "DescribeCluster", "DescribeTopicPartitions"),
        *("DescribeConfigs", "GetTelemetrySubscriptions"),
    ),
    "Membership moves no record or offset. Real members may have two requests in flight; simulated ones have one.": (
        *("JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat"),
    ),
    "Streams creates several topics in one request. Walkthroughs check that; simulated admins create one at a time.": (
        "CreateTopics",
    ),
}
"""The other APIs that the real clients use in those tests, by the reason for which their shapes are left open."""


def shapes_of(request: Any, in_flight: Sequence[str]) -> set[Shape]:
    """Return the shapes of a request. `in_flight` has the API of each request that it is behind."""
    api = APIS[request.__wire__.key].name
    positions = {BEHIND_SAME if earlier == api else BEHIND_OTHER for earlier in in_flight} or {ALONE}
    if api not in TABLE:
        return {Shape(api, position) for position in positions}
    sizes = _sizes(_topic_entries(request))
    if api != "Produce":
        return {Shape(api, trait) for trait in sizes | positions}
    header = parse(request.topic_data[0].partition_data[0].records)
    kind = "transactional " if header.is_transactional else "idempotent " if header.producer_id >= 0 else ""
    traits = {_joined(*both) for both in product(sizes, positions - {BEHIND_OTHER})} | (positions & {BEHIND_OTHER})
    return {Shape(kind + api, trait) for trait in traits}


def _topic_entries(request: Any) -> list[Any]:
    """Return the entries in a request's list of topics, whatever the API and the version call that list."""
    holders = [request, *getattr(request, "groups", ())]
    fields = ("topics", "topic_data", "v3_and_below_topics")
    return [entry for holder in holders for field in fields for entry in getattr(holder, field, None) or ()]


def _sizes(entries: list[Any]) -> set[str]:
    """Return which sizes a request has. One that repeats a topic for each partition has none, as no real one does."""
    fields = ("partitions", "partition_data", "partition_indexes")
    counts = [sum(len(getattr(entry, field, ())) for field in fields) for entry in entries]
    topics = {tuple(getattr(entry, field, None) for field in ("name", "topic", "topic_id")) for entry in entries}
    has = {
        NONE: sum(counts) == 0,
        ONE: sum(counts) == 1,
        PARTITIONS: max(counts, default=0) > 1,
        TOPICS: len(topics) > 1,
    }
    return {size for size, is_true in has.items() if is_true}


def assert_listed(recorded: Iterable[Shape], *, expected_apis: Iterable[str]) -> None:
    """Check that real clients have used at least these APIs, and have sent no shape that the table lacks."""
    shapes = set(recorded)
    left_open = {api for apis in NOT_COMPARED.values() for api in apis}
    assert sorted(set(expected_apis) - {shape.api for shape in shapes}) == []
    unlisted = sorted(shape for shape in shapes - SHAPES if shape.api not in left_open)
    assert not unlisted, f"add these to the table, and let simulated clients send them: {unlisted}"
