"""This module builds the error response that rejects a request, or some of its entries, with one error code.

Many responses have no top-level error code, but one for each topic, partition or group of the request.  `LISTS` says
which list of the response corresponds to which list of the request.

Invariant: the response can be encoded in the request's version, and has the code wherever a client looks for one.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS
from odradek.core.wire.schema import Field, shape


class ListPair(NamedTuple):
    """This pairs a list of a request with the list of the response that has one entry for each of its entries."""

    request_list: str
    """The dotted path of the list in the request."""
    response_list: str
    """The name of the list in the response."""
    keys: str
    """The fields that are copied from a request's entry to the response's entry to identify it, separated by spaces.
    Each is `name`, or `request_name>response_name` if the names differ. A request entry that is a plain value, such as
    a group id, is copied into the first field named."""
    inner: ListPair | None = None
    """The pairing of a list inside each entry, such as the partitions of a topic."""


_PARTITIONS: Final = ListPair("partitions", "partitions", "partition_index")
_INDEXES: Final = ListPair("partition_indexes", "partitions", "partition_index")
_TOPICS: Final = (ListPair("topics", "topics", "name", _PARTITIONS),)
_RESOURCE: Final = "resource_type resource_name"
_ADDED: Final = _PARTITIONS._replace(response_list="results_by_partition")
_ELECTED: Final = ListPair("partitions", "partition_result", "partition_id")
_PRODUCED: Final = ListPair("partition_data", "partition_responses", "index")
_GROUP_IDS: Final = (ListPair("group_ids", "groups", "group_id"),)
_SHARE_PARTITIONS: Final = (ListPair("topics", "results", "topic_id", _PARTITIONS._replace(keys="partition")),)

LISTS: Final[dict[int, tuple[ListPair, ...]]] = {
    ApiKey.PRODUCE: (ListPair("topic_data", "responses", "name topic_id", _PRODUCED),),
    ApiKey.FETCH: (
        ListPair("topics", "responses", "topic topic_id", _PARTITIONS._replace(keys="partition>partition_index")),
    ),
    ApiKey.LIST_OFFSETS: _TOPICS,
    ApiKey.METADATA: (ListPair("topics", "topics", "name topic_id"),),
    ApiKey.OFFSET_COMMIT: (ListPair("topics", "topics", "name topic_id", _PARTITIONS),),
    ApiKey.OFFSET_FETCH: (ListPair("topics", "topics", "name", _INDEXES), ListPair("groups", "groups", "group_id")),
    ApiKey.FIND_COORDINATOR: (ListPair("coordinator_keys", "coordinators", "key"),),
    ApiKey.DESCRIBE_GROUPS: (ListPair("groups", "groups", "group_id"),),
    ApiKey.CREATE_TOPICS: (ListPair("topics", "topics", "name"),),
    ApiKey.DELETE_TOPICS: (
        ListPair("topics", "responses", "name topic_id"),
        ListPair("topic_names", "responses", "name"),
    ),
    ApiKey.DELETE_RECORDS: _TOPICS,
    ApiKey.OFFSET_FOR_LEADER_EPOCH: (ListPair("topics", "topics", "topic", _PARTITIONS._replace(keys="partition")),),
    ApiKey.ADD_PARTITIONS_TO_TXN: (ListPair("v3_and_below_topics", "results_by_topic_v3_and_below", "name", _ADDED),),
    ApiKey.WRITE_TXN_MARKERS: (
        ListPair("markers", "markers", "producer_id", ListPair("topics", "topics", "name", _INDEXES)),
    ),
    ApiKey.TXN_OFFSET_COMMIT: (ListPair("topics", "topics", "name topic_id", _PARTITIONS),),
    ApiKey.CREATE_ACLS: (ListPair("creations", "results", ""),),
    ApiKey.DELETE_ACLS: (ListPair("filters", "filter_results", ""),),
    ApiKey.DESCRIBE_CONFIGS: (ListPair("resources", "results", _RESOURCE),),
    ApiKey.ALTER_CONFIGS: (ListPair("resources", "responses", _RESOURCE),),
    ApiKey.ALTER_REPLICA_LOG_DIRS: (ListPair("dirs.topics", "results", "name>topic_name", _PARTITIONS),),
    ApiKey.CREATE_PARTITIONS: (ListPair("topics", "results", "name"),),
    ApiKey.DELETE_GROUPS: (ListPair("groups_names", "results", "group_id"),),
    ApiKey.ELECT_LEADERS: (ListPair("topic_partitions", "replica_election_results", "topic", _ELECTED),),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: (ListPair("resources", "responses", _RESOURCE),),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: (ListPair("topics", "responses", "name", _PARTITIONS),),
    ApiKey.OFFSET_DELETE: _TOPICS,
    ApiKey.ALTER_CLIENT_QUOTAS: (
        ListPair("entries", "entries", "", ListPair("entity", "entity", "entity_type entity_name")),
    ),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: (ListPair("users", "results", "name>user"),),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: (
        ListPair("deletions", "results", "name>user"),
        ListPair("upsertions", "results", "name>user"),
    ),
    ApiKey.DESCRIBE_PRODUCERS: (ListPair("topics", "topics", "name", _INDEXES),),
    ApiKey.DESCRIBE_TRANSACTIONS: (ListPair("transactional_ids", "transaction_states", "transactional_id"),),
    ApiKey.CONSUMER_GROUP_DESCRIBE: _GROUP_IDS,
    ApiKey.SHARE_GROUP_DESCRIBE: _GROUP_IDS,
    ApiKey.STREAMS_GROUP_DESCRIBE: _GROUP_IDS,
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: _SHARE_PARTITIONS,
    ApiKey.READ_SHARE_GROUP_STATE: _SHARE_PARTITIONS,
    ApiKey.WRITE_SHARE_GROUP_STATE: _SHARE_PARTITIONS,
    ApiKey.DELETE_SHARE_GROUP_STATE: _SHARE_PARTITIONS,
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: _SHARE_PARTITIONS,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: (ListPair("groups", "groups", "group_id"),),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: (ListPair("topics", "responses", "topic_name", _PARTITIONS),),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: (ListPair("topics", "responses", "topic_name"),),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: (ListPair("topics", "topics", "name"),),
    ApiKey.ALTER_MIRRORS: (ListPair("topics", "topics", "name"),),
    ApiKey.RESTORE_TOPICS: (ListPair("topics", "topics", "name"),),
    ApiKey.APPEND_MIRRORS: _TOPICS,
    ApiKey.DESCRIBE_SHARE_WAITS: (ListPair("topics", "topics", "name", _INDEXES),),
}
"""The lists of each API that are answered entry by entry.  The responses of the other APIs have one error code at
their top.  This is a property of the messages, so clients and the simulator use it too."""

_UNKNOWN: Final[dict[str, Any]] = {
    **dict.fromkeys(("base_offset", "committed_offset", "high_watermark", "low_watermark"), -1),
    **dict.fromkeys(("node_id", "port", "producer_epoch"), -1),
    "records": b"",
}
"""Maps a field name to the value that the field gets in an error response, where its default would look like a real
result: for example, an offset of -1 instead of 0."""


def refusal(request: Any, version: int, code: int, message: str | None = None) -> Any:
    """Build the response that rejects a whole request, and each of its entries, with the error `code`."""
    kind = APIS[request.__wire__.key].response
    response = kind(**_blank_values(kind, version, code, message))
    for list_pair in lists_of(request, version):
        add_refused(response, list_pair, entries(request, list_pair.request_list), version, code, message)
    return response


def lists_of(request: Any, version: int) -> list[ListPair]:
    """Return the lists in this version of a request for which the response has one result per entry."""
    lists = LISTS.get(request.__wire__.key, ())
    return [
        list_pair for list_pair in lists if _field(request, list_pair.request_list.partition(".")[0]).carried(version)
    ]


def entries(message: object, path: str) -> list[Any]:
    """All entries of the lists at a dotted path; the message itself for an empty path."""
    current = [message]
    for name in filter(None, path.split(".")):
        current = [entry for parent in current for entry in getattr(parent, name) or ()]
    return current


def add_refused(
    response: object,
    list_pair: ListPair,
    request_entries: Iterable[object],
    version: int,
    code: int,
    message: str | None,
) -> None:
    """Append to a response an error result for each of the given entries of the request."""
    refusals = map(_refuser(response, list_pair, version, code, message), request_entries)
    setattr(response, list_pair.response_list, (*getattr(response, list_pair.response_list), *refusals))


def _refuser(
    holder: object, mapping: ListPair, version: int, code: int, message: str | None
) -> Callable[[object], object]:
    """Return a function that builds the error entry of the response for an entry of the request. The schema is read
    once, however long the lists are."""
    kind, inner = _field(holder, mapping.response_list).of, mapping.inner
    targets = [(key.partition(">")[0], _field(kind, key.rpartition(">")[2])) for key in mapping.keys.split()]
    keys = [(source, target.name, target.is_nullable(version)) for source, target in targets]
    values = _blank_values(kind, version, code, message)
    nested = None if inner is None else (inner, _refuser(kind, inner, version, code, message))

    def refuse(entry: object) -> object:
        result = kind(**values)
        for source, name, nullable in keys:
            value = entry if type(entry) in (int, str) else getattr(entry, source)
            if value is not None or nullable:
                setattr(result, name, value)
        if nested is not None:
            setattr(
                result, nested[0].response_list, tuple(map(nested[1], getattr(entry, nested[0].request_list) or ()))
            )
        return result

    return refuse


def _blank_values(kind: type, version: int, code: int, message: str | None) -> dict[str, object]:
    values = _UNKNOWN | {"error_code": code, "partition_error_code": code, "error_message": message}
    return {
        field.name: values[field.name]
        for field in shape(kind).fields
        if field.name in values and field.carried(version)
    }


def _field(declared: object, name: str) -> Field:
    return next(field for field in shape(declared).fields if field.name == name)
