"""This module chooses the error of an unauthorized entry where Kafka checks something else before the authorization.

For example, CreateTopics reports a duplicate topic as INVALID_REQUEST even if the client may not create it.  `guard.py`
checks the rights, and consults this module for each entry that it rejects.

Invariant: it only chooses the error of an entry that is rejected anyway, and no error reveals more than the client may
describe.
"""

from collections import Counter
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final

from odradek.core.connections.session import Call
from odradek.core.controller.state.names import why_invalid
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.keys import ApiKey

ONCE_EACH: Final = (ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.CREATE_PARTITIONS)
"""The APIs that respond with INVALID_REQUEST for a topic that is named twice."""

DISABLED_SINCE: Final = 3
"""The first version of DeleteTopics that has TOPIC_DELETION_DISABLED."""


class Precedence:
    """This class finds the errors that take precedence over an authorization error, for the entries of one request."""

    def __init__(self, broker: Broker, call: Call, entries: Sequence[Any]) -> None:
        self._broker = broker
        self._call = call
        self.entries = entries

    def error_of(self, entry: Any, name: str) -> int:
        """Return the error of an entry for the resource `name`, on which the client lacks the right, or 0 if the
        authorization error applies."""
        key = self._call.api_key
        if key == ApiKey.DELETE_TOPICS and not self._broker.config.delete_topic_enable:
            known = self._call.version >= DISABLED_SINCE
            return ErrorCode.TOPIC_DELETION_DISABLED if known else ErrorCode.INVALID_REQUEST
        if key in ONCE_EACH and self._counts[_identity(entry)] > 1:
            return ErrorCode.INVALID_REQUEST
        if key == ApiKey.DESCRIBE_PRODUCERS and why_invalid(name):
            return ErrorCode.INVALID_TOPIC_EXCEPTION
        return self._of_deletion(entry, name) if key == ApiKey.DELETE_TOPICS else 0

    def error_of_unknown_id(self, entry: Any) -> int:
        """The error of an entry whose topic id this node does not know."""
        if self._call.api_key == ApiKey.DELETE_TOPICS and (
            entry.name is not None or self._counts[_identity(entry)] > 1
        ):
            return ErrorCode.INVALID_REQUEST
        return ErrorCode.UNKNOWN_TOPIC_ID

    def _of_deletion(self, entry: Any, name: str) -> int:
        """Return the error that precedes the authorization error of a DeleteTopics entry, or 0.

        A client that may describe the topic may learn that it does not exist, and the name that belongs to its id.
        """
        broker, (given, topic_id) = self._broker, _identity(entry)
        if given is not None and topic_id != NO_TOPIC_ID:
            return ErrorCode.INVALID_REQUEST
        if not broker.authorizer.allows(self._call.session, Operation.DESCRIBE, ResourceType.TOPIC, name):
            return 0
        if given is None:
            entry.name = name
        return 0 if name in broker.metadata.image.topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    @cached_property
    def _counts(self) -> Counter[tuple[str | None, bytes]]:
        return Counter(map(_identity, self.entries))


def once_each(entries: list[Any]) -> list[Any]:
    """Return the entries without duplicates, so that a topic that a request names twice has one result."""
    return list({_identity(entry): entry for entry in entries}.values())


def _identity(entry: Any) -> tuple[str | None, bytes]:
    if isinstance(entry, str):
        return entry, NO_TOPIC_ID
    return entry.name, bytes(getattr(entry, "topic_id", NO_TOPIC_ID))
