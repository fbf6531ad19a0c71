"""This module merges the changes that several tasks send to one broker into few requests.

Pipelined requests share a round trip, but a broker serves them one after another, and commits each by itself. So a
task's change of one item is sent at once only if no other request of the same API is in flight on the connection.
Otherwise it waits for that response, and is then sent in one request with the changes that have gathered meanwhile.
Each task gets the part of the response that concerns its item. The timeout is that of the request's first task.

Invariant: a request names no item twice, and no change is sent again unless the broker has refused it.
"""

from collections.abc import Callable, Hashable
from copy import copy
from typing import TYPE_CHECKING, Any, NamedTuple, cast
from weakref import WeakKeyDictionary

from odradek.core.errors import RETRIABLE
from odradek.io.client.errors import UNCERTAIN, ClientError
from odradek.io.client.link import REQUEST_TIMEOUT_S, Link
from odradek.io.client.tasks import Event, is_in_task

if TYPE_CHECKING:
    from odradek.io.client.exchanges import Ask

ITEMS_MAX = 100
"""The most items in a merged request, so that the broker can serve other clients between two requests."""


class _Shape(NamedTuple):
    """Where the requests of an API have their items, and its responses their results."""

    item_fields: tuple[str, ...]
    result_field: str
    key_of_item: Callable[[Any], Hashable]
    key_of_result: Callable[[Any], Hashable]
    shares_limits: bool = False
    """Whether the items of a request count together against limits. Validations are then not merged, because their
    verdicts would depend on which items happen to meet."""


def _name(entry: Any) -> Hashable:
    return cast(Hashable, entry.name)


def _resource(entry: Any) -> Hashable:
    return entry.resource_type, entry.resource_name


def _entity(entry: Any) -> Hashable:
    return frozenset((part.entity_type, part.entity_name) for part in entry.entity)


_SHAPES = {
    "CreateTopicsRequest": _Shape(("topics",), "topics", _name, _name, shares_limits=True),
    "CreatePartitionsRequest": _Shape(("topics",), "results", _name, _name, shares_limits=True),
    "DeleteTopicsRequest": _Shape(("topics",), "responses", _name, _name),
    "IncrementalAlterConfigsRequest": _Shape(("resources",), "responses", _resource, _resource),
    "AlterClientQuotasRequest": _Shape(("entries",), "entries", _entity, _entity),
    "AlterUserScramCredentialsRequest": _Shape(("upsertions", "deletions"), "results", _name, lambda entry: entry.user),
    "DeleteGroupsRequest": _Shape(("groups_names",), "results", str, lambda entry: entry.group_id),
}
"""Keyed by the name of the request's class, because importing all these classes would slow the start of a command."""


class _Merged:
    """One request, and the tasks' requests from which it is made."""

    def __init__(self) -> None:
        self.requests_by_item: dict[Hashable, object] = {}
        """The request of each task, by the key of its item."""
        self.outcome: object = ClientError("the request was not sent")
        """The response, or the `ClientError` of the request."""
        self.results_by_item: dict[Hashable, list[object]] = {}
        self.is_refused_whole = False
        self.ended = Event()

    def take_response(self, response: object, shape: _Shape) -> None:
        self.outcome = response
        results = getattr(response, shape.result_field)
        self.is_refused_whole = _is_refused_whole(results)
        for result in results:
            self.results_by_item.setdefault(shape.key_of_result(result), []).append(result)


class _Queue:
    """The changes of one API on one connection."""

    def __init__(self) -> None:
        self.last_sent: _Merged | None = None
        """The newest request, while it is in flight."""
        self.gathering: _Merged | None = None
        """The request that waits for its turn, and takes further items."""


_queues: WeakKeyDictionary[Link, dict[tuple[type, bool], _Queue]] = WeakKeyDictionary()
"""By the class of the requests, and by whether they only validate."""


def merging(link: Link) -> Ask:
    """Return a function like `link.ask`, which may merge a request of one item with those of other tasks. Its API must
    be in `_SHAPES`, and apart from the items and `validate_only`, all callers must send the same fields."""

    def ask(body: object, *, timeout_s: float = REQUEST_TIMEOUT_S) -> object:
        shape = _SHAPES[type(body).__name__]
        keys = [shape.key_of_item(item) for field in shape.item_fields for item in getattr(body, field)]
        if is_in_task() and len(keys) == 1 and not (_only_validates(body) and shape.shares_limits):
            merged = _send_with_others(link, body, keys[0], timeout_s)
            if isinstance(merged.outcome, ClientError):
                raise merged.outcome
            if len(merged.requests_by_item) == 1:
                return merged.outcome
            if not merged.is_refused_whole:
                own = tuple(merged.results_by_item.get(keys[0], ()))
                if not own:
                    raise ClientError(f"the response of {link.address} does not name {keys[0]}")
                response = copy(merged.outcome)
                setattr(response, shape.result_field, own)
                return response
        return link.receive(link.send(body, timeout_s=timeout_s))

    return cast("Ask", ask)


def _send_with_others(link: Link, body: object, key: Hashable, timeout_s: float) -> _Merged:
    """Add a request to a merged one, and wait until that has ended. The task that has begun it sends it."""
    queue = _queues.setdefault(link, {}).setdefault((type(body), _only_validates(body)), _Queue())
    merged = queue.gathering
    if merged is not None and len(merged.requests_by_item) < ITEMS_MAX and key not in merged.requests_by_item:
        merged.requests_by_item[key] = body
        merged.ended.wait()
        return merged
    merged = queue.gathering = _Merged()
    merged.requests_by_item[key] = body
    try:
        if queue.last_sent is not None:
            queue.last_sent.ended.wait()
    finally:
        if queue.gathering is merged:
            queue.gathering = None
    queue.last_sent = merged
    request, shape = copy(body), _SHAPES[type(body).__name__]
    for field in shape.item_fields:
        setattr(
            request, field, tuple(item for part in merged.requests_by_item.values() for item in getattr(part, field))
        )
    try:
        merged.take_response(link.receive(link.send(request, timeout_s=timeout_s)), shape)
    except ClientError as error:
        merged.outcome = error
    finally:
        if queue.last_sent is merged:
            queue.last_sent = None
        merged.ended.set()
    return merged


def _only_validates(body: object) -> bool:
    return bool(getattr(body, "validate_only", False))


def _is_refused_whole(results: tuple[Any, ...]) -> bool:
    """Whether all items have the same error, which is neither retriable nor of uncertain outcome. The merged request
    may be its cause, as Apache Kafka limits the partitions of one request. Each item is then sent by itself."""
    codes = {result.error_code for result in results}
    return len(codes) == 1 and codes.isdisjoint({0, *RETRIABLE, *UNCERTAIN})
