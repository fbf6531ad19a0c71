"""This module checks the schema ids in the batches of one Produce request.

If a batch has ids that are not cached, the scheduler's queue (lane) of its connection is suspended, so that no later
batch overtakes it. The ids are looked up one after the other, until one is not registered. The lane is then resumed,
and the batch is checked again from its beginning.

Invariant: a suspended lane is resumed within WAIT_MS. However many unregistered ids a batch has, only the first of them
is looked up.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Sequence
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.config.schemas import PARTS, REGISTRY_URL, has_registry
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, InvalidRecords, RecordError, Refused
from odradek.core.events import SchemaLookedUp
from odradek.core.features.schema_validation.registry import SchemaQuery, schema_id_in
from odradek.core.log.partition.log import Log
from odradek.core.log.producers import producers
from odradek.core.records.batch import Header
from odradek.core.records.fields import Prefixes
from odradek.core.records.validate import RECORD_ERRORS_MAX, Accepted
from odradek.core.replica.topic import Topic
from odradek.core.types import MS, Now
from odradek.core.wire.produce import ProduceRequest

if TYPE_CHECKING:
    from odradek.core.features.schema_validation.service import SchemaValidation

WAIT_MS: Final = 5_000
"""How long after its arrival a request may wait for lookups, unless its own timeout is shorter."""

SHORT_WAIT_MS: Final = 500
"""Replaces WAIT_MS in two cases: the last lookup has failed, or the batch waits only for cached ids that have reached
STALE_MS."""

REFRESH_MS: Final = 30_000
"""A cached id that is used this long after its last lookup is looked up again, because it may have been deleted."""

STALE_MS: Final = 60_000
"""If a cached id is used this long after its last lookup, the batch waits for a new lookup. The batch is accepted if
the registry fails, or does not respond within SHORT_WAIT_MS."""

PENDING_MAX: Final = 64
"""The most ids that are collected for lookups in one pass over a batch."""

RECORDS_PER_WORK: Final = 8
"""Checking this many records costs one unit of the scheduler's budget, which is about a microsecond."""

NO_SCHEMA_ID: Final = "it has no schema id; write it with a serializer that uses the schema registry"
OVERLOADED: Final = "too many schema ids wait for the schema registry"


class RequestCheck:
    """The check of one Produce request (see `kernel.features.SchemaCheck`)."""

    __slots__ = ("_call", "_failure", "_lane", "_pending", "_rejections", "_shared")

    def __init__(self, shared: SchemaValidation, call: Call[ProduceRequest]) -> None:
        self._shared = shared
        self._call = call
        self._lane: Hashable = None
        """The lane that was last suspended for this request."""
        self._pending: deque[SchemaQuery] = deque()
        """The ids that the current batch waits for. The first is being looked up."""
        self._rejections: dict[SchemaQuery, str] = {}
        """The ids that lookups for this request found not to be registered, each with the reason."""
        self._failure = ""
        """Why this request gets no further lookups; empty while it does."""

    def admits(self, lane: Hashable, topic: Topic, log: Log, batch: Accepted, now: Now, out: Out) -> bool:
        """Return True if the batch may be appended, or False after suspending `lane`. Raises `Refused`."""
        shared = self._shared
        if _is_duplicate(log, batch.header):
            return True
        shared.check_sequence(log, batch.header)
        try:
            queries = self._unconfirmed(topic, batch.prefixes, now, out)
        except InvalidRecords as invalid:
            shared.record_rejection(lane, log, batch.header)
            out.note("batch rejected for a schema id", level="debug", topic=topic.name, why=invalid.message)
            raise
        unknown = [query for query in queries if query not in shared.lookups.registered]
        if queries and not self._failure and self._begin_wait(lane, queries, bool(unknown), now, out):
            return False
        if unknown:
            shared.record_retriable_error(log, batch.header)
            why = f"schema id {unknown[0].schema_id} cannot be checked now, because {self._failure}; try again"
            raise Refused(ErrorCode.REQUEST_TIMED_OUT, why)
        return True

    def _unconfirmed(self, topic: Topic, prefixes: Sequence[Prefixes], now: Now, out: Out) -> list[SchemaQuery]:
        """Return ids of a batch that are unknown or stale. `prefixes` has, for each record, the bytes that name the
        schemas of its key and its value. Stale ids are returned only if all ids are cached. Raises `InvalidRecords`."""
        lookups = self._shared.lookups
        unknown: list[SchemaQuery] = []
        stale: list[SchemaQuery] = []
        for part, rule in self._shared.rules_of(topic).items():
            distinct = dict.fromkeys(map(itemgetter(part), prefixes))
            distinct.pop(None, None)
            self._shared.node.scheduler.left -= len(prefixes) // RECORDS_PER_WORK + len(distinct)
            for prefix in distinct:
                if (schema_id := schema_id_in(prefix)) is None:
                    raise _invalid(prefixes, part, None, NO_SCHEMA_ID)
                query = SchemaQuery(rule, schema_id)
                if query in self._rejections:
                    raise _invalid(prefixes, part, prefix, self._rejections[query])
                if (looked_up_at := lookups.registered.get(query)) is None:
                    unknown.append(query)
                    if len(unknown) >= PENDING_MAX:
                        return unknown
                    continue
                lookups.registered.move_to_end(query)
                if now.mono - looked_up_at >= STALE_MS * MS:
                    stale.append(query)
                elif now.mono - looked_up_at >= REFRESH_MS * MS:
                    lookups.refresh(query, now, out)
        return unknown or stale[:PENDING_MAX]

    def _begin_wait(self, lane: Hashable, queries: list[SchemaQuery], unknown: bool, now: Now, out: Out) -> bool:
        """Begin the lookups, and suspend the lane. If that is not possible, set `_failure` and return False."""
        node = self._shared.node
        if not has_registry(node.config.properties):
            self._failure = f"broker {node.config.node_id} was started without {REGISTRY_URL}"
            out.note("a topic validates schema ids, but this broker has no registry", level="warning", set=REGISTRY_URL)
            return False
        self._lane = lane
        if not self._join(queries[0], now, out):
            return False
        self._pending.extend(queries)
        wait_ms = SHORT_WAIT_MS
        if unknown and not self._shared.lookups.is_failing:
            wait_ms = max(SHORT_WAIT_MS, min(WAIT_MS, self._call.body.timeout_ms or WAIT_MS))
        node.timers.set(self, self._call.received + wait_ms * MS)
        node.scheduler.suspend(lane)
        return True

    def _join(self, query: SchemaQuery, now: Now, out: Out) -> bool:
        urgent = self._lane not in self._shared.rejected_connections
        if not self._shared.lookups.join(query, self, urgent, now, out):
            self._failure = OVERLOADED
        return not self._failure

    def looked_up(self, result: SchemaLookedUp, now: Now, out: Out) -> None:
        """Begin the next lookup, or end the wait (see `LookupWaiter`)."""
        if result.failure:
            self._failure = "the schema registry is not usable (the broker's log has the cause)"
        elif result.rejection:
            self._rejections[result.query] = result.rejection
        elif len(self._pending) > 1:
            self._pending.popleft()
            if self._join(self._pending[0], now, out):
                return
        self.stop_waiting()

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: the request has waited long enough."""
        self._failure = "its lookup in the schema registry has not ended in time"
        self.stop_waiting()

    def stop_waiting(self) -> None:
        """Stop waiting for lookups, and resume the lane."""
        if self._pending:
            self._shared.lookups.leave(self._pending[0], self)
            self._pending.clear()
            self._shared.node.timers.cancel(self)
            self._shared.node.scheduler.resume(self._lane)


def _is_duplicate(log: Log, header: Header) -> bool:
    """Whether the log has this batch already. Its producer must then get a success, even if the schema has been deleted
    since."""
    try:
        return header.producer_id >= 0 and producers.check(header, log.producers.get(header.producer_id)) is not None
    except Refused:
        return False


def _invalid(prefixes: Sequence[Prefixes], part: int, rejected: bytes | None, reason: str) -> InvalidRecords:
    """Build the error for a batch whose keys (`part` 0) or values (1) are invalid. It lists the records that begin with
    the id `rejected` or, if that is None, those that have no id."""
    column = list(map(itemgetter(part), prefixes))
    invalid = {rejected}
    if rejected is None:
        without_id = (prefix for prefix in dict.fromkeys(column) if prefix is not None and schema_id_in(prefix) is None)
        invalid = set(islice(without_id, RECORD_ERRORS_MAX))
    indexes = list(islice((index for index, prefix in enumerate(column) if prefix in invalid), RECORD_ERRORS_MAX))
    errors = tuple([RecordError(index, f"the {PARTS[part]} is invalid: {reason}") for index in indexes])
    message = f"the {PARTS[part]} of record {indexes[0]} is invalid: {reason}"
    return InvalidRecords(ErrorCode.INVALID_RECORD, message, errors)
