"""Users and rights for the producers and consumers, as the workload `options` draws them.

Such a client has a user of its own, whose ACLs allow only the operations that Kafka requires for its work. They are
created while the clients run already. A client treats a denial like a lost connection, and retries.

Invariant (`RightsAsGranted`): a node that enforces the ACLs of a user denies none of its requests.
"""

from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.sim.checkers import atomicity
from odradek.sim.clients import mixed_members, pipeline, stream_threads
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.contents import codes
from odradek.sim.clients.options import COMBINES, CONSUMERS, PRODUCERS, options_of
from odradek.sim.plans.plan import USER, ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import access, acls, least_rights, mixed, streams
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

KIND: Final = "acl-admin"
RIGHTS: Final = "rights"
"""The option of a client that says how its ACLs name their resources: "literal", "prefixed" or "wildcard"."""
DENIALS: Final = frozenset(code for code in ErrorCode if code.name.endswith("AUTHORIZATION_FAILED"))
ALLOWED: Final = "requests allowed by the least rights of a user"

Right = tuple[Operation, ResourceType, str]


def _on_topics(operation: Operation, *topics: str) -> list[Right]:
    return [(operation, ResourceType.TOPIC, topic) for topic in topics]


def _of_member(group: str, *topics: str) -> list[Right]:
    return [(Operation.READ, ResourceType.GROUP, group), *_on_topics(Operation.READ, *topics)]


RIGHTS_OF_PROGRAMS: Final[dict[str, list[Right]]] = {
    **{kind: [] for kind in (*PRODUCERS, *CONSUMERS)},
    "source": _on_topics(Operation.WRITE, atomicity.INPUT, atomicity.SIDE),
    "copier": [*_of_member(atomicity.GROUP, atomicity.INPUT), *_on_topics(Operation.WRITE, atomicity.OUTPUT)],
    "observer": _of_member(atomicity.GROUP, atomicity.INPUT, atomicity.OUTPUT, atomicity.SIDE),
    mixed.KIND: _of_member(mixed_members.GROUP, *mixed_members.TOPICS),
    streams.KIND: _of_member(stream_threads.GROUP, *stream_threads.SOURCES, stream_threads.CHANGELOG),
}
"""The kinds of clients that may get a user, with the rights that their programs need. `_acls_of` adds those for
the topics, the group and the transactional id in a client's options."""


def with_authorizer(plan: Plan) -> Plan:
    """Return the plan with an authorizer, unless one of its workloads defines its own principals."""
    is_possible = not plan.beyond and least_rights.CONFLICTING.isdisjoint(plan.workloads)
    return configured(plan, access.AUTHORIZER, {}) if is_possible else plan


def with_users(plan: Plan, rng: Random) -> Plan:
    """Give most producers and consumers a user if the plan has logins or an authorizer. With an authorizer, they also
    get rights."""
    has_authorizer = "authorizer.class.name" in plan.nodes[0].lives[0].config
    has_authorizer &= "forgotten-authorizer" not in plan.workloads  # Its nodes need not keep theirs.
    if plan.beyond or not (has_authorizer or "logins" in plan.workloads):  # Damage may destroy users and ACLs.
        return plan
    clients = []
    for client in plan.clients:
        options = dict(client.options)
        if client.kind in RIGHTS_OF_PROGRAMS and rng.random() < 0.7:
            options[USER] = f"user-of-{client.name}"
            if has_authorizer:
                options[RIGHTS] = chosen(rng, ("literal", "prefixed", "wildcard"))
        clients.append(attrs.evolve(client, options=options))
    if has_authorizer:
        clients.append(ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=1, gap_ms=50, options={}))
    return attrs.evolve(plan, clients=tuple(clients))


def attach(run: Simulation) -> None:
    """Register the client that creates the ACLs, and the check of denials."""
    granted = {client.name: _acls_of(client) for client in run.plan.clients if RIGHTS in client.options}
    run.programs[KIND] = partial(_create_acls, [acl for own in granted.values() for acl in own])
    if granted:
        run.response_checks.append(partial(_check_denials, run.hosts, granted))
        if not {"access", "logins"} & set(run.plan.workloads):
            run.watch.others.append(access.Principals(run.plan))


def _acls_of(client: ClientPlan) -> list[Acl]:
    """Return the ACLs that a client needs. READ and WRITE imply DESCRIBE, and WRITE allows idempotence (KIP-679)."""
    options = options_of(client)
    topics = [topic for topic, _ in options.topics]
    needed = _on_topics(Operation.WRITE if client.kind in PRODUCERS else Operation.READ, *topics)
    if options.transactional_id:
        needed.append((Operation.WRITE, ResourceType.TRANSACTIONAL_ID, options.transactional_id))
    if "group" in client.options:
        needed += _of_member(client.options["group"])
    if client.kind == "copier" and client.options.get(COMBINES):
        needed += _on_topics(Operation.READ, pipeline.SECOND_INPUT[0])
    rights, principal = client.options[RIGHTS], f"User:{client.options[USER]}"
    pattern_type = PatternType.PREFIXED if rights == "prefixed" else PatternType.LITERAL
    entries = []
    for operation, resource_type, name in dict.fromkeys([*needed, *RIGHTS_OF_PROGRAMS[client.kind]]):
        pattern = {"literal": name, "prefixed": name[:-1], "wildcard": "*"}[rights]
        entries.append(Acl(resource_type, pattern, pattern_type, principal, "*", operation, Permission.ALLOW))
    return entries


def _create_acls(entries: list[Acl], client: Client) -> Program:
    while entries and not (yield from acls.created(client, entries)):
        yield client.pause()


def _check_denials(
    hosts: Mapping[str, Host], granted: Mapping[str, list[Acl]], client: Client, name: str, request: Any
) -> Callable[[Any], bool] | None:
    """This is a `ResponseCheck`. If the node `name` denies a request before it has the client's ACLs, the client loses
    its connection instead of getting that response."""
    if client.name not in granted:
        return None

    def enforces() -> bool:
        node = hosts[name].node
        is_current = node is not None and hosts[name].ready and node.life.is_current()
        return node is not None and is_current and all(acl in node.broker.access.acls for acl in granted[client.name])

    enforced_when_sent = enforces()

    def judge(response: Any) -> bool:
        is_denied = not DENIALS.isdisjoint(codes(response))
        if is_denied and enforced_when_sent and enforces():
            what = f"{name} denies {type(request).__name__} to {client.name}, which has {granted[client.name]}"
            raise Violation("RightsAsGranted", what)
        client.world.count(ALLOWED, enforced_when_sent)
        return not is_denied

    return judge
