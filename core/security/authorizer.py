"""This module decides what the principal of a session may do with a resource.

The order is that of Kafka's StandardAuthorizer: super users, DENY, ALLOW, and then the default.  The rights that a
request needs are declared separately (`rights.py`).

Invariant: a decision follows the committed ACLs; a node that does not have them yet allows super users only.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from odradek.core.base.client_notes import ClientEvent, ClientIdentity, ClientNotes, NoteKind
from odradek.core.base.machine import Out
from odradek.core.base.notes import ACCESS_DENIED
from odradek.core.config.values import BrokerConfig
from odradek.core.limits import Limits
from odradek.core.security.access import AccessRules
from odradek.core.security.acl import (
    APPLICABLE,
    EVERY_USER,
    EVERYTHING,
    WILDCARD,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from odradek.core.types import Instant

NOT_LOADED: Final = "this node does not have the ACLs yet: the principals of nodes belong into super.users"

CACHED_CHARS_MAX: Final = 256
"""Decisions about resource names longer than this are not cached."""

ANY_NAME: Final = "\U0010ffff"
"""A Unicode noncharacter. A prefix with this appended stands for an arbitrary resource under that prefix: it matches
only the patterns that cover all such resources."""


class AclSubject(Protocol):
    """This protocol has the fields of a client's connection that ACLs are matched against."""

    @property
    def principal(self) -> str: ...

    @property
    def peer(self) -> tuple[str, int]:
        """The host and the port of the client."""


class AuthorizedRequest(Protocol):
    """This protocol has the fields of a request that the authorizer needs to check a right and to log a denial."""

    api_key: int
    client_id: str | None
    received: Instant

    @property
    def session(self) -> AclSubject: ...


class Authorizer:
    """This is the authorizer of one node. It caches its decisions until the ACLs change."""

    __slots__ = (
        "_cache",
        "_cache_max",
        "_default",
        "_loaded",
        "_notes",
        "_rules",
        "_seen",
        "_super_users",
        "denials",
        "enabled",
        "is_current",
        "on_denial",
    )

    def __init__(self, config: BrokerConfig, limits: Limits, rules: AccessRules, notes: ClientNotes) -> None:
        self.enabled = bool(config.authorizer_class_name)
        """Whether `authorizer.class.name` is set. If it is not, everything is allowed."""
        self.denials = 0
        self.on_denial: Callable[[AuthorizedRequest, int, str, str, Out], None] | None = None
        """If set, it is called for each denial with the request, the resource's type and name, and the reason."""
        self._super_users = frozenset(user.strip() for user in config.super_users.split(";"))
        self._default = EVERYTHING if config.allow_everyone_if_no_acl_found else 0
        self._rules = rules
        self._notes = notes
        self.is_current: Callable[[], bool] = lambda: False
        """Returns whether this node has the ACLs that were committed before this process started."""
        self._loaded = False
        self._cache: dict[tuple[str, str, int, str | None], int] = {}
        """Maps (principal, host, resource type, resource name) to the bit set of allowed operations. It is valid while
        the change count of the rules equals `_seen`."""
        self._cache_max = limits.access_decisions
        self._seen = 0

    def allows(self, session: AclSubject, operation: int, resource_type: int, name: str | None) -> bool:
        """Whether the session may perform the operation on the resource. If `name` is None, it is enough that the
        operation is allowed on at least one resource of the type (KIP-679)."""
        if not self.enabled:
            return True
        key = (session.principal, session.peer[0], resource_type, name)
        operations = self._cache.get(key)
        if operations is None or self._seen != self._rules.changes:
            operations = self._decide_and_cache(key)
        return operations >> operation & 1 == 1

    def forbids(self, session: AclSubject, operation: int, resource_type: int, name: str) -> bool:
        """Whether the operation is refused because of an ACL that denies it, and not only for lack of an ALLOW."""
        return not self.allows(session, operation, resource_type, name) and any(
            acl.permission == Permission.DENY and acl.operations >> operation & 1
            for acl in self._rules.covering(resource_type, name)
            if _is_for(acl, session.principal, session.peer[0])
        )

    def grants(self, session: AclSubject, operation: int, resource_type: int, name: str) -> bool:
        """Whether the operation is allowed to this session in particular, and not only because the resource has no ACL
        and `allow.everyone.if.no.acl.found` is set."""
        return self.allows(session, operation, resource_type, name) and (
            session.principal in self._super_users or bool(self._rules.covering(resource_type, name))
        )

    def operations(self, session: AclSubject, resource_type: int, name: str) -> int:
        """Return the bit set of all operations that the session may perform on a resource, for the
        authorized-operations fields of KIP-430."""
        if not self.enabled:
            return APPLICABLE[resource_type]
        allowed = sum(1 << operation for operation in Operation if self.allows(session, operation, resource_type, name))
        return allowed & APPLICABLE[resource_type]

    def admits(self, call: AuthorizedRequest, operation: int, resource_type: int, name: str | None, out: Out) -> bool:
        """Whether the call may perform the operation on a resource that its request names. Unlike `allows`, this
        counts, logs and notes a denial."""
        if self.allows(call.session, operation, resource_type, name):
            return True
        self.denials += 1
        principal, host, resource = (
            call.session.principal,
            call.session.peer[0],
            (name or WILDCARD)[:CACHED_CHARS_MAX],
        )
        why = f"needs {right(operation, resource_type)}" if self._loaded else NOT_LOADED
        out.note(ACCESS_DENIED, level="warning", principal=principal, peer=host, resource=resource, why=why)
        if self._loaded:
            self._notes.add(_denial(call, operation, resource_type, name or ""), call.received)
        if self.on_denial is not None:
            self.on_denial(call, resource_type, name or WILDCARD, why, out)
        return False

    def _decide_and_cache(self, key: tuple[str, str, int, str | None]) -> int:
        if self._seen != self._rules.changes or len(self._cache) >= self._cache_max:
            self._cache.clear()
            self._seen = self._rules.changes
        principal, host, resource_type, name = key
        self._loaded = self._loaded or self.is_current()
        if principal in self._super_users:
            operations = EVERYTHING
        elif not self._loaded:
            return 0
        else:
            operations = 0
            for candidate in self._examples(principal, host, resource_type) if name is None else (name,):
                operations |= self._decide(principal, host, resource_type, candidate)
        if len(name or "") <= CACHED_CHARS_MAX:
            self._cache[key] = operations
        return operations

    def _decide(self, principal: str, host: str, resource_type: int, name: str) -> int:
        covering = self._rules.covering(resource_type, name)
        if not covering:  # An entry for another principal ends the default too (KAFKA-14435).
            return self._default
        by_permission: dict[int, int] = {Permission.ALLOW: 0, Permission.DENY: 0}
        for acl in covering:
            if _is_for(acl, principal, host):
                by_permission[acl.permission] |= acl.operations
        return by_permission[Permission.ALLOW] & ~by_permission[Permission.DENY]

    def _examples(self, principal: str, host: str, resource_type: int) -> list[str]:
        """Return a few resource names that stand for all resources of this type: if the principal may use any such
        resource from `host`, it may use at least one of these. This decides checks such as "may write to some
        topic"."""
        own = [acl for acl in self._rules.acls if acl.resource_type == resource_type and _is_for(acl, principal, host)]
        return [ANY_NAME, *(acl.name + ANY_NAME * (acl.pattern_type == PatternType.PREFIXED) for acl in own)]


def _denial(call: AuthorizedRequest, operation: int, resource_type: int, name: str) -> ClientEvent:
    topic = name if resource_type == ResourceType.TOPIC else ""
    return ClientEvent(
        NoteKind.ACCESS_DENIED,
        ClientIdentity(call.session.principal, call.session.peer[0], call.client_id or ""),
        topic=topic,
        group=name if resource_type == ResourceType.GROUP else "",
        transactional_id=name if resource_type == ResourceType.TRANSACTIONAL_ID else "",
        reason=Operation(operation).name,
        is_visible_with_read=bool(topic) and operation == Operation.WRITE,
        numbers={"api_key": call.api_key},
    )


def _is_for(acl: Acl, principal: str, host: str) -> bool:
    return acl.principal in (principal, EVERY_USER) and acl.covers_host(host)


def right(operation: int, resource_type: int) -> str:
    """Format an operation and a resource type for a message, such as `WRITE on TOPIC`."""
    return f"{Operation(operation).name} on {ResourceType(resource_type).name}"
