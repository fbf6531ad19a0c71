"""This module finds out whose logins and rights `odradek apply --prune` must not remove: those of the nodes, and those
of the command itself.

No request tells a client its principal, and Apache Kafka hides the values of `super.users` and of the nodes' JAAS
settings. So some principals stay unknown, unless the user names them with `--protect`.

Invariant: a login or a right is removed only if there is evidence that neither the nodes nor the command need it.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import NamedTuple

from odradek.core.config.node import PROTOCOLS
from odradek.core.security.acl import (
    APPLICABLE,
    CLUSTER_NAME,
    EVERY_USER,
    WILDCARD,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    bits,
)
from odradek.io.client.admin.acls import rights_on_topics
from odradek.io.client.admin.configs import ConfigEntry
from odradek.io.client.link import ANONYMOUS
from odradek.io.tools.apply.plan import Plan

ADMINISTRATION = bits(
    Operation.CREATE,
    Operation.DELETE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)
COMMAND_OPERATIONS: dict[int, int] = {
    ResourceType.TOPIC: ADMINISTRATION,
    ResourceType.CLUSTER: ADMINISTRATION & APPLICABLE[ResourceType.CLUSTER],
    ResourceType.GROUP: bits(Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS),
}
"""The bit set of the operations that this command uses, for each type of resource."""
MECHANISMS_WITHOUT_STORED_USERS = ("PLAIN", "GSSAPI", "OAUTHBEARER")
PROBED_TOPICS_MAX = 20
ADVICE = "name the principals of the nodes and of this command with --protect"


class Principals:
    """`Principals` is what is known about the principals of the nodes and of this command."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._state = plan.state
        self._acls = list(plan.state.declared.acls)
        self._named = list(plan.options.protected)
        own = plan.client.principal
        self._own = [own] if own else self._named
        """The principals that this command may have. If it is empty, it may have any."""

    def role(self, principal: str) -> str:
        """Say why a principal is known to be needed, or return ""."""
        if principal == self._plan.client.principal:
            return "this command is this user"
        if principal in self._named:
            return "--protect names this user"
        return "the nodes are this user" if principal in self._node_principals else ""

    def why_login_may_be_needed(self, principal: str) -> str:
        """Say why the login of a principal without a `role` must stay all the same, or return ""."""
        if not self._named and (not self._state.brokers or any(map(_has_hidden_scram_user, self._links))):
            return f"the nodes may log in as this user: {ADVICE}"
        return self._why_may_be_node(principal)

    def why_acl_may_be_needed(self, acl: Acl) -> str:
        """Say why an ACL of a principal without a `role` must stay all the same, or return ""."""
        if acl.permission != Permission.ALLOW:
            return ""
        if acl.principal == EVERY_USER and _makes_node(acl) and not self._nodes_are_super_users:
            return "the nodes may need it: declare rights for them, and remove it with odradek acl remove"
        if acl.principal != EVERY_USER and (why := self._why_may_be_node(acl.principal)):
            return why
        if not self._lost_operations(acl) or self.is_super_user:
            return ""
        if not self._own:
            return f"this command may need it: {ADVICE}"
        return f"this command needs it: declare the same right for {self._own[0]}"

    def ends_alter_right(self, created: Iterable[Acl]) -> bool:
        """Whether these new ACLs can take the right to change ACLs and users away from this command."""
        new = [acl for acl in created if acl.resource_type == ResourceType.CLUSTER]
        after = [acl for acl in self._acls if acl.resource_type == ResourceType.CLUSTER] + new
        altering = {acl.permission for acl in after if self._may_be_own(acl) and acl.operations >> Operation.ALTER & 1}
        return bool(new) and altering != {Permission.ALLOW} and not self.is_super_user

    # -- this command

    def _may_be_own(self, acl: Acl) -> bool:
        return not self._own or acl.principal in (EVERY_USER, *self._own)

    def _lost_operations(self, acl: Acl) -> int:
        """Return the bit set of the operations that this command uses, and may have only through this ACL."""
        if not self._may_be_own(acl):
            return 0
        lost = acl.operations & COMMAND_OPERATIONS.get(acl.resource_type, 0)
        for other in self._lasting_rights:
            if _includes(other, acl):
                lost &= ~other.operations
        return lost

    @cached_property
    def _lasting_rights(self) -> list[Acl]:
        """The ALLOW entries that this command certainly has after the plan."""
        own = self._own if len(self._own) == 1 else []
        declared = [acl for acl in self._plan.declared.acls if acl.principal in (EVERY_USER, *own)]
        protected = [acl for acl in self._acls if acl.principal in own]
        return [acl for acl in (*declared, *protected) if acl.permission == Permission.ALLOW and acl.host == WILDCARD]

    @cached_property
    def is_super_user(self) -> bool:
        """Whether this command is shown to be a super user: the brokers name it, or let it do what no ACL allows."""
        if self._own and set(self._own) <= self._super_users:
            return True
        rights = rights_on_topics(self._plan.client, self._probed_topics())
        probes = [(ResourceType.TOPIC, name, operations) for name, operations in rights.items()]
        probes.append((ResourceType.CLUSTER, CLUSTER_NAME, self._plan.cluster_rights or 0))
        for kind, name, operations in probes:
            covering = [acl for acl in self._acls if acl.resource_type == kind and acl.covers(name)]
            for acl in covering:
                if acl.permission == Permission.ALLOW and self._may_be_own(acl):
                    operations &= ~acl.operations
            if operations & COMMAND_OPERATIONS[kind] and (covering or self._denies_by_default):
                return True
        return False

    def _probed_topics(self) -> list[str]:
        """Choose topics with ACLs of their own first: rights on them are no effect of a default."""
        with_acls = {acl.name for acl in self._acls if acl.resource_type == ResourceType.TOPIC}
        return sorted(self._state.metadata.topics, key=lambda name: (name not in with_acls, name))[:PROBED_TOPICS_MAX]

    @cached_property
    def _denies_by_default(self) -> bool:
        """Apache Kafka lists this setting only if it is set, and then hides its value."""
        settings = [entries.get("allow.everyone.if.no.acl.found") for entries in self._state.brokers.values()]
        return bool(settings) and all(entry is None or entry.value == "false" for entry in settings)

    # -- the nodes

    @cached_property
    def _super_users(self) -> set[str]:
        return {name.strip() for value in self._state.broker_values("super.users") for name in value.split(";")}

    @cached_property
    def _links(self) -> list[_NodeLink]:
        return [link for entries in self._state.brokers.values() for link in _node_links(entries)]

    @cached_property
    def _node_principals(self) -> set[str | None]:
        """The principals with which nodes connect to each other. None stands for those that are hidden."""
        return {link.principal for link in self._links} if self._state.brokers else {None}

    @property
    def _nodes_are_super_users(self) -> bool:
        return self._node_principals <= self._super_users

    def _why_may_be_node(self, principal: str) -> str:
        if None not in self._node_principals or self._named:
            return ""
        if principal in self._super_users or principal in self._holders_of_cluster_action:
            return f"this user has the rights of a node: {ADVICE}"
        return ""

    @cached_property
    def _holders_of_cluster_action(self) -> set[str]:
        return {acl.principal for acl in self._acls if _makes_node(acl)}


class _NodeLink(NamedTuple):
    """How a node connects to the brokers, or to the controllers."""

    principal: str | None
    """None if the broker's settings do not reveal it."""
    may_use_scram: bool


def _has_hidden_scram_user(link: _NodeLink) -> bool:
    return link.principal is None and link.may_use_scram


def _node_links(entries: Mapping[str, ConfigEntry]) -> Iterator[_NodeLink]:
    """Yield each way in which the broker with these settings may connect to other nodes."""
    values = {name: entry.value or "" for name, entry in entries.items()}
    to_controllers = values.get("controller.listener.names", "").upper().replace(" ", "").partition(",")[0]
    if not to_controllers and not values.get("zookeeper.connect"):
        return  # A single node of Odradek connects to nobody.
    listeners = listener_protocols(values)
    named = (values.get("inter.broker.listener.name") or values.get("security.inter.broker.protocol", "")).upper()
    to_brokers = [named] if named in listeners else [name for name in listeners if name != to_controllers]
    for listener in to_brokers:
        yield _node_link(entries, listeners[listener], values.get("sasl.mechanism.inter.broker.protocol", ""))
    if to_controllers:
        protocol = _protocol_map(values).get(to_controllers, "PLAINTEXT")
        yield _node_link(entries, protocol, values.get("sasl.mechanism.controller.protocol", ""))


def _node_link(entries: Mapping[str, ConfigEntry], protocol: str, mechanism: str) -> _NodeLink:
    if not protocol.startswith("SASL"):
        return _NodeLink(ANONYMOUS if protocol == "PLAINTEXT" else None, may_use_scram=False)
    # Only Odradek has sasl.username. A JAAS setting, or a user for one listener, may take its place.
    logins = [entry for name, entry in entries.items() if name.endswith(("sasl.jaas.config", "sasl.username"))]
    logins = [entry for entry in logins if not entry.default]
    is_revealed = len(logins) == 1 and logins[0].name == "sasl.username" and mechanism.upper() != "OAUTHBEARER"
    principal = f"User:{logins[0].value}" if is_revealed and logins[0].value else None
    return _NodeLink(principal, may_use_scram=mechanism.upper() not in MECHANISMS_WITHOUT_STORED_USERS)


def listener_protocols(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the security protocol of each listener of a broker, by its name, from the settings of that broker."""
    protocols = _protocol_map(settings)
    names = [listener.partition("://")[0].strip().upper() for listener in settings.get("listeners", "").split(",")]
    return {name: protocols.get(name, "PLAINTEXT") for name in names}


def _protocol_map(settings: Mapping[str, str]) -> dict[str, str]:
    pairs = (pair.upper().partition(":") for pair in settings.get("listener.security.protocol.map", "").split(","))
    named = {name.strip(): protocol.strip() for name, _, protocol in pairs}
    return {protocol: protocol for protocol in PROTOCOLS} | named


def _makes_node(acl: Acl) -> bool:
    """Whether an ACL allows ClusterAction, which is the right that nodes need."""
    is_allowed = acl.resource_type == ResourceType.CLUSTER and acl.permission == Permission.ALLOW
    return is_allowed and bool(acl.operations >> Operation.CLUSTER_ACTION & 1)


def _includes(wide: Acl, narrow: Acl) -> bool:
    """Whether the pattern of one ACL covers each resource that the pattern of another does."""
    if wide.resource_type != narrow.resource_type:
        return False
    if narrow.pattern_type == PatternType.PREFIXED and wide.pattern_type == PatternType.LITERAL:
        return wide.name == WILDCARD
    return wide.covers(narrow.name)
