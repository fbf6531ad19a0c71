"""The workload `forgotten-authorizer` creates and deletes an ACL, while an operator edits the authorizer out of and
into the settings of nodes. The faults restart these nodes. All clients and nodes are super users.

`IgnoredAclsAreRefused`: a node without an authorizer does not start while an ACL exists, unless it is allowed to. No
other node may refuse to start, and no node may refuse because of an ACL that was deleted before its start
(`HaltsForAReason`).

`IgnoredAclsAreReported`: if such a node is already running, it reports to the health check that it ignores ACLs, for
exactly as long as its metadata has one.
"""

from itertools import count
from random import Random
from typing import Final, NamedTuple

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.connections.session import ANONYMOUS
from odradek.core.kernel.lifecycle import IGNORED_ACLS
from odradek.core.node import Node
from odradek.core.security.acl import (
    CREATION,
    FILTER,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    as_fields,
)
from odradek.core.wire.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from odradek.sim.clients.client import Client, Program
from odradek.sim.operating.acts import Operator
from odradek.sim.plans.plan import ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import least_rights
from odradek.sim.workloads.own_faults import OWN_FAULTS
from odradek.sim.world import Violation
from odradek.sim.world.faults import RESTORE_SNAPSHOT
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

KIND: Final = "forgetful-operator"
UNGUARDED: Final = "unguarded"
"""The operator's option that names the node whose first process has no authorizer."""
GAP_MS: Final = 400
AUTHORIZER: Final = "authorizer.class.name"
ALLOW: Final = "allow.acls.without.authorizer"
ENFORCING: Final[dict[str, str | None]] = {AUTHORIZER: STANDARD_AUTHORIZER, ALLOW: None}
ALLOWING: Final[dict[str, str | None]] = {AUTHORIZER: None, ALLOW: "true"}
FORGOTTEN: Final[dict[str, str | None]] = {AUTHORIZER: None, ALLOW: None}
REFUSAL_RULE: Final = "IgnoredAclsAreRefused"
REFUSED: Final = "starts refused for lack of an authorizer"
STARTED: Final = "starts without an authorizer after the last ACL was deleted"
REPORTED: Final = "steps in which a node reports ACLs that it ignores"


def fits(plan: Plan) -> bool:
    """Return whether the plan checks no rights, loses no metadata, and has room for further restarts."""
    returns_to_snapshot = any(fault.kind == RESTORE_SNAPSHOT for fault in plan.faults)
    conflicts = (least_rights.CONFLICTING | OWN_FAULTS) & set(plan.workloads)
    return not (plan.beyond or returns_to_snapshot or conflicts)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the operator, and an authorizer. One node of a cluster lacks it from the start, and so meets the first ACL
    while it runs."""
    options = {UNGUARDED: chosen(rng, plan.nodes).name} if len(plan.nodes) > 1 else {}
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=1, gap_ms=GAP_MS, options=options)
    plan = configured(plan, {AUTHORIZER: STANDARD_AUTHORIZER, "super.users": ANONYMOUS}, {})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the operator and the checker."""
    for client in run.plan.clients:
        if UNGUARDED in client.options:
            run.hosts[client.options[UNGUARDED]].edits |= FORGOTTEN
    checker = IgnoredAcls(run.operator)
    run.programs[KIND] = checker.change_acls_and_settings
    run.watch.others.append(checker)
    run.watch.may_refuse_to_start = checker.judge_halt


class AclsAtStart(NamedTuple):
    """The committed ACLs when a process started. No ACL is created twice."""

    existing: frozenset[Acl]
    deleted: frozenset[Acl]


class IgnoredAcls:
    """The program of the operator, and the `Watcher` of the nodes that have no authorizer."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._committed: set[Acl] = set()
        """Every ACL that was seen in the committed metadata."""
        self._starting: dict[str, AclsAtStart] = {}
        """The nodes whose process has not completed its start."""

    def change_acls_and_settings(self, client: Client) -> Program:
        """Edit the settings of a node, and create or delete an ACL, until the faults end. Each request is sent once."""
        operator = self._operator
        for number in count():
            yield client.gap()
            if operator.faults.ended:
                return
            chosen(client.rng, operator.hosts).edits |= chosen(client.rng, (FORGOTTEN, FORGOTTEN, ENFORCING))
            node = chosen(client.rng, client.nodes)
            if not (yield from client.reached(node)):
                continue
            if not operator.evidence.image.access.acls:
                resource = (ResourceType.TOPIC, f"unused-{number}", PatternType.LITERAL)
                acl = Acl(*resource, "User:*", "*", Operation.READ, Permission.DENY)
                creation = AclCreation(**as_fields(acl, CREATION))
                yield from client.request(CreateAclsRequest(creations=(creation,)), GAP_MS, at=node)
            elif client.rng.random() < 0.5:
                every_acl = DeleteAclsFilter(**as_fields(AclFilter(), FILTER))
                yield from client.request(DeleteAclsRequest(filters=(every_acl,)), GAP_MS, at=node)

    def began(self, host: Host) -> None:
        existing = frozenset(self._operator.evidence.image.access.acls)
        self._starting[host.name] = AclsAtStart(existing, frozenset(self._committed - existing))
        # A node refuses to start while it already takes part in the quorum.
        host.ends_before_halting_step = host.node is not None and AUTHORIZER not in host.node.broker.config.properties

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        broker = host.node.broker
        self._committed.update(self._operator.evidence.image.access.acls)
        if not (broker.ready if host.plan.is_broker else host.node.life.is_current()):
            return
        ignored = _ignored_acls(host.node)
        if (at_start := self._starting.pop(host.name, None)) is not None:
            host.ends_before_halting_step = False
            if ignored & at_start.existing:
                raise Violation(REFUSAL_RULE, f"{host.name} has started without an authorizer, although ACLs exist")
            host.world.count(STARTED, _is_unguarded(host.node) and bool(at_start.deleted))
        reports = (host.plan.node_id, IGNORED_ACLS.name) in broker.observations.current
        if reports != bool(ignored):
            what = f"{host.name} ignores {len(ignored)} ACLs, and {'reports' if reports else 'does not report'} that"
            raise Violation("IgnoredAclsAreReported", what)
        host.world.count(REPORTED, reports)

    def judge_halt(self, host: Host) -> bool:
        """Return whether ignored ACLs justify the halt of a node. If so, the operator edits its settings as the error
        message advises."""
        assert host.node is not None
        at_start = self._starting.get(host.name)
        if at_start is None or not _ignored_acls(host.node) - at_start.deleted:
            return False
        host.world.count(REFUSED)
        host.edits |= chosen(host.rng, (ENFORCING, ENFORCING, ALLOWING))
        return True


def _is_unguarded(node: Node) -> bool:
    """Return whether a node has no authorizer, and no permission to ignore ACLs."""
    broker = node.broker
    return {AUTHORIZER, ALLOW}.isdisjoint(broker.config.properties) and not broker.metadata.image.emulation.is_on


def _ignored_acls(node: Node) -> set[Acl]:
    return set(node.broker.metadata.image.access.acls) if _is_unguarded(node) else set()
