"""The workload `acls` extends `access`. It creates ACLs of every shape, and the guest sends requests that they allow or
forbid.

It computes Kafka's rules of authorization independently of the core.

Invariant: a node rejects a request exactly if the first n ACLs forbid it, for some number n that never decreases.
"""

from collections.abc import Callable, Generator, Sequence
from random import Random
from typing import Any, Final, NamedTuple

import attrs

from odradek.core.errors import ErrorCode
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
from odradek.core.wire import commits, configs, groups, membership, offsets, producers, transactions
from odradek.core.wire.acls import (
    AclCreation,
    CreateAclsRequest,
    DeleteAclsFilter,
    DeleteAclsRequest,
    DescribeAclsRequest,
)
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.access import GUEST
from odradek.sim.world import Violation
from odradek.sim.world.randomness import chosen

TOPIC, GROUP, TXN = ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID
READ, WRITE, DELETE, DESCRIBE = Operation.READ, Operation.WRITE, Operation.DELETE, Operation.DESCRIBE

NAMES: Final = ("shape-a", "shape-ab", "shape-b")
"""The resource names that the ACLs and requests use. No topic has such a name, so a request that is allowed changes
nothing."""
ENTRIES: Final = 30
FILTERS: Final = 12
BY_NAME: Final = 12
"""The last version of Produce and of Fetch that names topics."""
ALLOWED, REFUSED = "requests that the entries allow", "requests that the entries forbid"
REFUSALS: Final = {
    TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    TXN: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}
IMPLIED_BY: Final = {
    DESCRIBE: (READ, WRITE, DELETE, Operation.ALTER),
    Operation.DESCRIBE_CONFIGS: (Operation.ALTER_CONFIGS,),
}


class Attempt(NamedTuple):
    """This is a request about a named resource, with the one right that it needs."""

    resource: ResourceType
    operation: Operation
    request: Callable[[str], Any]
    version: int | None = None


def _delete_records(name: str) -> offsets.DeleteRecordsRequest:
    part = offsets.DeleteRecordsPartition(partition_index=0, offset=0)
    return offsets.DeleteRecordsRequest(topics=(offsets.DeleteRecordsTopic(name=name, partitions=(part,)),))


def _describe_configs(name: str) -> configs.DescribeConfigsRequest:
    topic = configs.DescribeConfigsResource(resource_type=2, resource_name=name)
    return configs.DescribeConfigsRequest(resources=(topic,))


def _describe_producers(name: str) -> producers.DescribeProducersRequest:
    return producers.DescribeProducersRequest(topics=(producers.TopicRequest(name=name, partition_indexes=(0,)),))


ATTEMPTS: Final = (
    Attempt(TOPIC, WRITE, lambda name: messages.produce((name, 0), b"", -1), BY_NAME),
    Attempt(
        TOPIC,
        READ,
        lambda name: messages.fetch([((name, 0), messages.FetchPosition(0))], messages.FetchLimits(0, 0, 100)),
        BY_NAME,
    ),
    Attempt(TOPIC, READ, _describe_producers),
    Attempt(TOPIC, DESCRIBE, lambda name: messages.list_offsets([(name, 0)], -1)),
    Attempt(TOPIC, DELETE, _delete_records),
    Attempt(TOPIC, Operation.DESCRIBE_CONFIGS, _describe_configs),
    Attempt(GROUP, READ, lambda name: membership.HeartbeatRequest(group_id=name, member_id="m")),
    Attempt(GROUP, DESCRIBE, lambda name: groups.DescribeGroupsRequest(groups=(name,))),
    Attempt(GROUP, DESCRIBE, lambda name: messages.fetch_offsets(name, [])),
    Attempt(GROUP, DELETE, lambda name: groups.DeleteGroupsRequest(groups_names=(name,))),
    Attempt(GROUP, DELETE, lambda name: commits.OffsetDeleteRequest(group_id=name)),
    Attempt(TXN, WRITE, lambda name: transactions.EndTxnRequest(transactional_id=name)),
    Attempt(TXN, DESCRIBE, lambda name: transactions.DescribeTransactionsRequest(transactional_ids=(name,))),
)
"""Requests that the receiving node authorizes itself. The controller authorizes others, and may know other ACLs."""


def fits(plan: Plan) -> bool:
    """Return whether this workload can be added to a plan: it needs the authorizer of the workload `access`, and no
    fault that may destroy metadata."""
    return "access" in plan.workloads and not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add a client that creates ACLs, and a client that sends requests as the restricted principal of the workload
    `access`. The client's name selects that principal."""
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=ops, gap_ms=plan.safety_ms // ops, options={})
        for kind, ops in (("shaper", ENTRIES), (f"{GUEST}-shapes", 150))
    ]
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs. At the end every node must enforce all ACLs that were acknowledged, and again after some
    were deleted."""
    shapes = Shapes()
    run.programs |= {"shaper": shapes.shaper, f"{GUEST}-shapes": shapes.guest}
    run.final_programs[f"{GUEST}-shapes-last"] = shapes.last
    run.final_programs["pruner"] = shapes.pruner
    run.final_programs[f"{GUEST}-shapes-pruned"] = shapes.last


def allows(entries: Sequence[Acl], resource: int, name: str, operation: Operation, user: str = GUEST) -> bool:
    """Return whether these ACLs allow a user an operation on a resource. A denial wins over any permission, and implies
    no other denial."""
    matching = [
        (acl.permission, acl.operation)
        for acl in entries
        if acl.resource_type == resource and acl.host == "*" and acl.principal in (f"User:{user}", "User:*")
        if _covers(acl, name)
    ]
    if any((Permission.DENY, denied) in matching for denied in (operation, Operation.ALL)):
        return False
    return any(
        (Permission.ALLOW, allowed) in matching
        for allowed in (operation, Operation.ALL, *IMPLIED_BY.get(operation, ()))
    )


def selects(acl_filter: AclFilter, acl: Acl) -> bool:
    """Whether a filter finds an entry.  MATCH finds the entries that apply to a name."""
    if acl_filter.pattern_type != PatternType.MATCH:
        named = acl_filter.name in (None, acl.name) and acl_filter.pattern_type in (PatternType.ANY, acl.pattern_type)
    else:
        named = acl_filter.name is None or _covers(acl, acl_filter.name)
    anything = AclFilter()
    fields = ("resource_type", "principal", "host", "operation", "permission")
    return named and all(
        getattr(acl_filter, field) in (getattr(anything, field), getattr(acl, field)) for field in fields
    )


def _covers(acl: Acl, name: str) -> bool:
    return name.startswith(acl.name) if acl.pattern_type == PatternType.PREFIXED else acl.name in (name, "*")


def created(client: Client, entries: Sequence[Acl]) -> Generator[ClientOperation, Any, bool]:
    """Send one CreateAcls request for these entries, and return whether all were acknowledged."""
    creations = tuple(AclCreation(**as_fields(acl, CREATION)) for acl in entries)
    response = yield from client.request(CreateAclsRequest(creations=creations))
    return response is not None and not codes(response)


class Shapes:
    """This class holds the ACLs of one run in the order of their creation, and has the programs that create, test and
    delete them."""

    def __init__(self) -> None:
        self.entries: list[Acl] = []
        self.acked = 0
        self.reached: dict[str, int] = {}
        """By node, the number of ACLs that it is known to have enforced."""

    def shaper(self, client: Client) -> Program:
        """Create random ACLs one at a time, repeating each until it is acknowledged."""
        while client.more():
            yield client.gap()
            if self.acked == len(self.entries):
                self.entries.append(_drawn(client.rng))
            if (yield from created(client, self.entries[-1:])):
                self.acked = len(self.entries)

    def pruner(self, client: Client) -> Program:
        """Describe and delete ACLs with random filters. This program runs after the faults, so that no delayed request
        undoes a deletion."""
        while self.acked < len(self.entries) and not (yield from created(client, self.entries[-1:])):
            yield client.pause()
        for _ in range(FILTERS):
            describe_filter = _filter(client.rng, self.entries)
            response = yield from client.request(DescribeAclsRequest(**as_fields(describe_filter, FILTER)))
            if response is not None:
                self._described(describe_filter, response)
        filters = [_filter(client.rng, self.entries) for _ in range(2)]
        request = DeleteAclsRequest(
            filters=tuple(DeleteAclsFilter(**as_fields(acl_filter, FILTER)) for acl_filter in filters)
        )
        while (response := (yield from client.request(request))) is None or codes(response):
            yield client.pause()
        self.entries = [acl for acl in self.entries if not any(selects(acl_filter, acl) for acl_filter in filters)]
        self.acked = len(self.entries)

    def _described(self, acl_filter: AclFilter, response: Any) -> None:
        """Check a DescribeAcls response against its filter. It may also contain ACLs of other workloads."""
        found = [
            Acl(at.resource_type, at.resource_name, at.pattern_type, *_fields(description))
            for at in response.resources
            for description in at.acls
        ]
        wrong = [acl for acl in found if not selects(acl_filter, acl)]
        wrong += [acl for acl in self.entries[: self.acked] if selects(acl_filter, acl) and acl not in found]
        if wrong:
            raise Violation("RightsAsGranted", f"the entries that {acl_filter} finds differ in {wrong[0]}")

    def guest(self, client: Client) -> Program:
        while client.more():
            yield client.gap()
            yield from self._try(client, chosen(client.rng, client.nodes), chosen(client.rng, ATTEMPTS))

    def last(self, client: Client) -> Program:
        yield Sleep(2_000)
        for node in client.nodes:
            self.reached[node] = self.acked
            for attempt in ATTEMPTS if (yield from client.reached(node)) else ():
                yield from self._try(client, node, attempt)

    def _try(self, client: Client, node: str, attempt: Attempt) -> Generator[ClientOperation, Any]:
        name = chosen(client.rng, NAMES)
        if not (yield from client.reached(node)):
            return
        request = attempt.request(name)
        response = yield from client.request(request, version=attempt.version, at=node)
        if response is None:
            return
        allowed = REFUSALS[attempt.resource] not in codes(response)
        counts = range(self.reached.get(node, 0), len(self.entries) + 1)
        fitting = [n for n in counts if allows(self.entries[:n], attempt.resource, name, attempt.operation) == allowed]
        if not fitting:
            what = f"{node} {'allows' if allowed else 'refuses'} {type(request).__name__} for {name}"
            raise Violation("RightsAsGranted", f"{what}, which fits no number of entries in {counts}")
        self.reached[node] = fitting[0]
        client.world.count(ALLOWED if allowed else REFUSED)


def _fields(described: Any) -> tuple[str, str, int, int]:
    return described.principal, described.host, described.operation, described.permission_type


def _filter(rng: Random, entries: Sequence[Acl]) -> AclFilter:
    """Draw a filter that resembles one of the entries, with some fields left open."""
    like = chosen(rng, entries or [_drawn(rng)])
    values: list[Any] = [own if rng.random() < 0.5 else free for own, free in zip(like, AclFilter(), strict=True)]
    acl_filter = AclFilter(*values)
    return (
        acl_filter._replace(pattern_type=PatternType.MATCH, name=chosen(rng, NAMES))
        if rng.random() < 0.3
        else acl_filter
    )


def _drawn(rng: Random) -> Acl:
    """Draw a random ACL. No drawn ACL covers all topics, or all resources for all users, because it would change the
    rights that the workloads `access` and `trespass` expect."""
    resource = chosen(rng, (TOPIC, TOPIC, GROUP, TXN))
    literal = [(name, PatternType.LITERAL) for name in (*NAMES, "shape-", "shape-a*")]
    prefixed = [(name, PatternType.PREFIXED) for name in (*["shape-"] * 4, "shape-a", "shape-abc", "*")]
    name, pattern = chosen(rng, (*literal, *prefixed, *([] if resource == TOPIC else [("*", PatternType.LITERAL)])))
    principal = chosen(rng, (f"User:{GUEST}", f"User:{GUEST}", "User:*", "User:other", f"Group:{GUEST}"))
    if (name, pattern, principal) == ("*", PatternType.LITERAL, "User:*"):
        principal = f"User:{GUEST}"
    host = chosen(rng, ("*", "*", "*", "*", "127.0.0.9"))
    operations = (READ, WRITE, DELETE, DESCRIBE, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.ALL)
    permission = Permission.DENY if rng.random() < 0.15 else Permission.ALLOW
    return Acl(resource, name, pattern, principal, host, chosen(rng, operations), permission)
