"""This module holds the state that one node has for schema validation."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.config import schemas as names
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.events import SchemaLookedUp
from odradek.core.features.schema_validation.lookups import Lookups
from odradek.core.features.schema_validation.registry import SubjectRule
from odradek.core.features.schema_validation.request_check import RequestCheck
from odradek.core.log.partition.log import Log
from odradek.core.records.batch import Header
from odradek.core.replica.topic import Topic
from odradek.core.services import NodeServices
from odradek.core.types import Now
from odradek.core.wire.produce import ProduceRequest

REMEMBERED_MAX: Final = 10_000
"""The most entries in each table of `SchemaValidation`. The oldest entry is dropped for a new one."""


class SchemaValidation:
    """The state that all Produce requests of one node share (see `kernel.features.SchemaChecks`)."""

    __slots__ = ("_first_sequences", "lookups", "node", "rejected_batches", "rejected_connections")

    def __init__(self, node: NodeServices) -> None:
        self.node = node
        self.lookups = Lookups(node.timers)
        self.rejected_batches = 0
        self.rejected_connections: OrderedDict[Hashable, None] = OrderedDict()
        """The connections that have sent an invalid batch. Their lookups wait behind those of all others, so that a
        producer of random ids does not hold up a new schema."""
        self._first_sequences: OrderedDict[tuple[str, int, int], int] = OrderedDict()
        """By log, producer id and epoch: the sequence number of a producer's first batch, if that got a retriable
        error. A log accepts any sequence number from a new producer, so the second batch could otherwise overtake."""

    def begin(self, call: Call[ProduceRequest]) -> RequestCheck:
        """Create the check for the batches of one Produce request."""
        return RequestCheck(self, call)

    def lookup_completed(self, event: SchemaLookedUp, now: Now, out: Out) -> None:
        """Take the result of a lookup from the driver."""
        self.lookups.completed(event, now, out)

    def rules_of(self, topic: Topic) -> dict[int, SubjectRule]:
        """Return the rules for the parts of a record that a topic validates: 0 is the key, and 1 the value."""
        settings = dict(topic.config.schema_validation)
        context = str(settings.get(names.CONTEXT, ""))
        context = "" if context == names.DEFAULT_CONTEXT else context.removeprefix(".")
        rules = {}
        for index, part in enumerate(names.PARTS):
            if settings.get(names.VALIDATION[index]):
                strategy = str(settings.get(names.STRATEGY[index], names.TOPIC_NAME))
                rules[index] = SubjectRule(topic.name, part, strategy.removeprefix(names.STRATEGY_PACKAGE), context)
        return rules

    def check_sequence(self, log: Log, header: Header) -> None:
        """Raise `Refused` if this batch would overtake its producer's first batch, which has to be sent again."""
        key = (log.name, header.producer_id, header.producer_epoch)
        first = self._first_sequences.get(key)
        if first is None:
            return
        if header.producer_id in log.producers.table:
            del self._first_sequences[key]
        elif header.base_sequence > first:
            raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"sequence {header.base_sequence}, expected {first}")

    def record_retriable_error(self, log: Log, header: Header) -> None:
        """Record that a batch gets a retriable error."""
        if header.producer_id >= 0 and header.producer_id not in log.producers.table:
            self._first_sequences[log.name, header.producer_id, header.producer_epoch] = header.base_sequence
            if len(self._first_sequences) > REMEMBERED_MAX:
                self._first_sequences.popitem(last=False)

    def record_rejection(self, connection: Hashable, log: Log, header: Header) -> None:
        """Record that a batch gets INVALID_RECORD, so its producer will not send it again."""
        self.rejected_batches += 1
        self._first_sequences.pop((log.name, header.producer_id, header.producer_epoch), None)
        self.rejected_connections[connection] = None
        if len(self.rejected_connections) > REMEMBERED_MAX:
            self.rejected_connections.popitem(last=False)
