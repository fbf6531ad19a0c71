"""This module defines how an API describes its changes to the audit log, and finds the result of each in a response.

A `ChangeReader` copies the values that it logs one by one, and never a whole request.  So a password or a key cannot
reach the log by accident.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.core.controller.state.image import Image
from odradek.core.controller.state.names import NAME_CHARS_MAX
from odradek.core.features.audit.lines import Value
from odradek.core.features.audit.ports import AuditServices
from odradek.core.wire.offsets import DeleteRecordsTopicResult
from odradek.core.wire.placement import ReassignableTopicResponse

if TYPE_CHECKING:
    from odradek.core.wire.commits import OffsetDeleteResponseTopic
    from odradek.core.wire.share_offsets import AlterShareGroupOffsetsResponseTopic
    from odradek.core.wire.transactions import WritableTxnMarkerTopicResult


class Change(NamedTuple):
    """What a request is about to do to one resource."""

    resource_type: str
    resource: str
    old: Value
    """The value before the request; None if the resource did not exist, or this node does not have its value."""
    new: Value
    """The requested value; None for a deletion."""
    key: Hashable = None
    """Identifies the result of this change among those that `ChangeReader.results` yields."""
    read_new: Callable[[], Value] | None = None
    """Reads the value after the controller's decision, where the request alone does not determine it."""
    routine: bool = False
    """Whether applications make such changes all the time, so that even successes may be summarized."""


def merged(changes: Sequence[Change]) -> Change:
    """Join changes of one resource whose values are mappings, such as those from a partition to its offset."""

    def union(values: Iterable[Value]) -> Value:
        return {key: item for value in values if isinstance(value, Mapping) for key, item in value.items()} or None

    old = union(change.old for change in changes)
    return changes[0]._replace(old=old, new=union(change.new for change in changes))


Results = Iterable[tuple[Hashable, Any]]
"""Results, each with the key of its change.  A result is a part of a response that has an `error_code`."""


def response_as_result(response: object) -> Results:
    """Return the response itself as the result of all changes, for an API that succeeds or fails as a whole."""
    return [(None, response)]


def by_partition(
    topics: Iterable[
        OffsetDeleteResponseTopic
        | AlterShareGroupOffsetsResponseTopic
        | ReassignableTopicResponse
        | DeleteRecordsTopicResult
        | WritableTxnMarkerTopicResult
    ],
    name_field: str = "name",
) -> Results:
    """Return the results of the partitions of these topics, with keys of the form (topic, partition)."""
    return [
        ((getattr(topic, name_field), result.partition_index), result)
        for topic in topics
        for result in topic.partitions
    ]


class ChangeReader(NamedTuple):
    """How the changes of one API are read from its request and its response."""

    changes: Callable[[AuditServices, Any], Iterable[Change]]
    """Returns the changes of a request.  It is called before the handler, so the request may be invalid."""
    results: Callable[[Any], Results] = response_as_result
    completed: Callable[[Change, Any], Iterable[Change]] = lambda change, result: [change]
    """Returns what a successful change has done, where only its result shows that."""


def with_results(reader: ChangeReader, changes: Sequence[Change], response: object) -> Iterator[tuple[Change, Any]]:
    """Pair each change with its result.

    Changes with the same key get the results of that key in order.  If there are fewer results, the last one holds for
    the remaining changes.  A change without any result was not needed, and is left out.
    """
    if getattr(response, "error_code", 0):
        yield from ((change, response) for change in changes)
        return
    by_key: dict[Hashable, list[Any]] = {change.key: [] for change in changes}
    for key, result in reversed(list(reader.results(response))):
        if key in by_key:
            by_key[key].append(result)
    for change in changes:
        if results := by_key[change.key]:
            yield change, results.pop() if len(results) > 1 else results[0]


def newest_image(node: AuditServices) -> Image:
    """Return the metadata on which the next change builds.  On the active controller that includes the decisions that
    are not committed yet."""
    controller = node.metadata.controller
    return node.metadata.image if controller is None else controller.image


def partition_name(topic: str, number: int) -> str:
    """Return a name such as `orders-0`.  A name that no topic can have is cut, since each partition gets a copy."""
    return f"{topic[: NAME_CHARS_MAX + 1]}-{number}"
