"""The terms in which an API declares the rights that it needs (`Api.rights`).

`requests/guard.py` checks the declared rights in their order, and the manual's table of rights is made from them.
Rights are checked before existence; `requests/precedence.py` has the few errors that come before a denial.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.security.authorizer import right

if TYPE_CHECKING:
    from odradek.core.wire.fetch import FetchRequest

_VERSIONS_END: Final = 2**15

_ERRORS: Final = {
    ResourceType.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceType.USER: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ResourceType.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}

_MESSAGES: Final = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "Topic authorization failed.",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "Group authorization failed.",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "Cluster authorization failed.",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "Transactional Id authorization failed.",
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED: "Delegation Token authorization failed.",
}
"""Kafka's messages for these errors, which scripts search for."""


class IfDenied(Enum):
    """The way in which a request is treated when the client lacks a required permission. The values are the wording
    used in the manual."""

    REFUSE_REQUEST = "the request is refused"
    REFUSE_ENTRY = "that entry is refused"
    REFUSE_ALL_ENTRIES = "that entry is refused, the others are not attempted"
    HIDE_ENTRY = "left out"
    HIDE_SETTINGS = "the response has no settings"
    HIDE_OFFSETS = "that topic is refused, or left out if none was named"
    BY_HANDLER = "that entry is refused, or left out if none was named"
    """The handler calls the authorizer itself, because the resources come from the node's state and not from the
    request."""


class When(NamedTuple):
    """The condition under which a right is needed."""

    text: str
    """The condition in the words of the manual."""
    holds: Callable[[Any, Any], bool]
    """A predicate that returns whether the ACL right is needed. Its arguments are the request and, if the right is
    checked for each entry of the request, that entry."""


class Need(NamedTuple):
    """One right that an API needs."""

    operation: Operation
    resource: ResourceType
    field: str | None = ""
    """The name of the field that holds the name of the resource to authorize. It is a field of the request, or of each
    of its entries (see `wire.refusal`); with `IfDenied.HIDE_ENTRY` it is a dotted path in the response. It is empty if
    the entries are names themselves. None means that the right on any one resource of the type is enough."""
    if_denied: IfDenied = IfDenied.REFUSE_REQUEST
    or_on_cluster: Operation | None = None
    """An operation on the cluster resource that grants access too: a client that is allowed it does not need this
    right. None if there is no such operation."""
    when: When | None = None
    versions: range = range(_VERSIONS_END)
    """The versions of the API that need the right."""
    code: ErrorCode | None = None
    """The error code for a denial; None for the usual code of the resource type, such as TOPIC_AUTHORIZATION_FAILED."""
    only_deny_counts: bool = False
    """Whether a client has this right on an entry without an ALLOW, as long as no DENY matches."""
    until_response: bool = False
    """Whether the client must still have the right when the response is sent. That is so for every request that waits
    for data which does not exist yet. A change needs its right only when it arrives, because it is not undone."""

    @property
    def error(self) -> ErrorCode:
        """The error code of a refusal."""
        return self.code or _ERRORS[self.resource]

    @property
    def error_message(self) -> str:
        """The message of a refusal: Kafka's, which is shorter for the creation of a topic, and the missing right."""
        of_kafka = "Authorization failed." if self.operation is Operation.CREATE else _MESSAGES[self.error]
        return f"{of_kafka} This needs {right(self.operation, self.resource)}."


class NoRights(NamedTuple):
    """Declares that every client may use an API."""

    reason: str


def since(version: int) -> range:
    """All versions from this one on."""
    return range(version, _VERSIONS_END)


def on_cluster(operation: Operation) -> Need:
    """A right on the cluster, without which the whole request is refused."""
    return Need(operation, ResourceType.CLUSTER)


def on_group(operation: Operation) -> Need:
    """A right on the request's `group_id`, without which the whole request is refused."""
    return Need(operation, ResourceType.GROUP, "group_id")


WAITING_MEMBER: Final = Need(Operation.READ, ResourceType.GROUP, "group_id", until_response=True)
"""The right of a member that waits for the subscriptions of other members, for its assignment, or for records."""


def on_each_group(operation: Operation) -> Need:
    """A right on each group of a request that is a list of group ids."""
    return Need(operation, ResourceType.GROUP, "", IfDenied.REFUSE_ENTRY)


def on_each_topic(
    operation: Operation, field: str = "name", or_on_cluster: Operation | None = None, when: When | None = None
) -> Need:
    """A right on each topic of a request.  Topics without it are refused, and the others are served."""
    return Need(operation, ResourceType.TOPIC, field, IfDenied.REFUSE_ENTRY, or_on_cluster, when)


def checked_by_handler(
    operation: Operation, resource: ResourceType, case: str = "", or_on_cluster: Operation | None = None
) -> Need:
    """Declare an ACL right that the API's handler checks itself, because the resources come from the node's state and
    not from the request. `case` describes these resources for the manual."""
    when = When(case, lambda request, entry: True) if case else None
    return Need(operation, resource, "", IfDenied.BY_HANDLER, or_on_cluster, when)


def is_from_replica(request: FetchRequest) -> bool:
    """Whether a Fetch comes from a follower.  From version 15 on its id is in `replica_state`."""
    return bool((request.replica_state or request).replica_id >= 0)
