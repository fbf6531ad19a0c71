"""The workload `access` gives the nodes an authorizer, and changes ACLs and quotas during the faults.

One client, the warden, grants and denies rights. Another, the guest, observes which rights each node enforces.

Invariant: the guest never has a right before it was granted, nor again at a node that has denied it since. A node
enforces each ACL that it has, and at the end all ACLs that were acknowledged.
"""

from collections.abc import Generator, Mapping
from random import Random
from typing import Any, Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.connections.session import ANONYMOUS
from odradek.core.errors import ErrorCode
from odradek.core.security import quota
from odradek.core.security.acl import CREATION, Acl, Operation, PatternType, Permission, ResourceType, as_fields
from odradek.core.wire import quotas
from odradek.core.wire.acls import AclCreation, CreateAclsRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.plans.plan import USER, ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

TOPICS: Final = 12
GUEST: Final = "guest"
JUDGED: Final = "rights judged"
AUTHORIZER: Final = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": ANONYMOUS}


def extend(plan: Plan, rng: Random) -> Plan:
    """Add an authorizer to the plan, with a client that changes ACLs (the warden) and a client that is subject to them
    (the guest). All other clients and the nodes are super users, but quotas limit those clients too."""
    plan = configured(plan, AUTHORIZER | {"quota.window.num": "1"}, {})
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=ops, gap_ms=plan.safety_ms // ops, options={})
        for kind, ops in (("warden", 2 * TOPICS - 1), (GUEST, 150))
    ]
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the clients that change and test ACLs, and their checker. If the run has faults that may destroy
    metadata, it is only checked that the restricted client has no right that was never granted."""
    rights = GuestRights(run.plan, run.hosts)
    run.watch.others.append(Principals(run.plan))
    run.programs |= {"warden": rights.warden, GUEST: rights.guest}
    run.final_programs[f"{GUEST}-last"] = rights.last


class Principals:
    """The `Watcher` that gives connections their principal where no login does."""

    def __init__(self, plan: Plan) -> None:
        self.users = {client.name: client.options[USER] for client in plan.clients if USER in client.options}

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if type(event) is ev.Opened and host.node is not None:
            user = GUEST if event.peer[0].startswith(GUEST) else self.users.get(event.peer[0])
            session = host.node.broker.sessions.get(event.conn)
            if user is not None and session is not None:
                session.principal = f"User:{user}"


class GuestRights:
    """This class has the programs of the warden and the guest, and checks what the guest may see.

    Step 2n of the warden allows the guest to describe topic n, and step 2n + 1 denies it for good.
    """

    def __init__(self, plan: Plan, hosts: Mapping[str, Host]) -> None:
        self.hosts = hosts
        self.lasting = not plan.beyond
        self.requested = self.acked = -1
        self.reached: dict[str, int] = {}
        """For each node, the number of the last ACL change that the node is known to have enforced."""

    def warden(self, client: Client) -> Program:
        """Create the ACL of each step, repeating it until it is acknowledged, and change the default quotas."""
        while client.more():
            yield client.gap()
            self.requested = self.acked + 1
            creation = AclCreation(**as_fields(_entry(self.requested), CREATION))
            response = yield from client.request(CreateAclsRequest(creations=(creation,)))
            if response is not None and not response.results[0].error_code:
                self.acked = self.requested
            yield from client.request(
                _quotas(10**9 if client.final or not client.left else chosen(client.rng, (2e4, 1e5)))
            )

    def guest(self, client: Client) -> Program:
        while client.more():
            yield client.gap()
            yield from self._check_visible_topics(client, chosen(client.rng, client.nodes))

    def last(self, client: Client) -> Program:
        yield Sleep(2_000)
        for node in client.nodes:
            self.reached[node] = self.acked
            yield from self._check_visible_topics(client, node)

    def _applied(self, name: str) -> int:
        """Return the number of the last ACL change whose ACL the node `name` would list in a DescribeAcls response
        now."""
        node = self.hosts[name].node
        known = node.broker.access.acls if node is not None and node.life.is_current() else {}
        return next((step for step in range(self.requested, -1, -1) if _entry(step) in known), -1)

    def _check_visible_topics(self, client: Client, node: str) -> Generator[ClientOperation, Any]:
        if not (yield from client.reached(node)):
            return
        applied = self._applied(node)
        topics = tuple(MetadataRequestTopic(name=_name(topic)) for topic in range(TOPICS))
        response = yield from client.request(MetadataRequest(topics=topics, allow_auto_topic_creation=False), at=node)
        if response is None:
            return
        allowed = [
            at
            for at, topic_metadata in enumerate(response.topics)
            if topic_metadata.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED
        ]
        steps = range(max(self.reached.get(node, -1), applied), self.requested + 1)
        fitting = [step for step in steps if allowed == ([] if step % 2 else [step // 2])]
        if any(2 * topic > self.requested for topic in allowed) or (self.lasting and not fitting):
            raise Violation("RightsAsGranted", f"{node} lets the guest see {allowed}, which fits no step in {steps}")
        self.reached[node] = min(fitting, default=-1)
        client.world.count(JUDGED)


def _entry(step: int) -> Acl:
    topic, denies = divmod(step, 2)
    what = (ResourceType.TOPIC, _name(topic), PatternType.LITERAL)
    return Acl(*what, f"User:{GUEST}", "*", Operation.ALL, Permission.DENY if denies else Permission.ALLOW)


def _name(topic: int) -> str:
    return f"guarded-{topic}"


def _quotas(rate: float) -> quotas.AlterClientQuotasRequest:
    entity = (quotas.AlterClientQuotasRequestEntityData(entity_type=quota.CLIENT_ID, entity_name=None),)
    ops = tuple(quotas.OpData(key=key, value=rate) for key in (quota.PRODUCE_RATE, quota.FETCH_RATE))
    return quotas.AlterClientQuotasRequest(entries=(quotas.AlterClientQuotasRequestEntryData(entity=entity, ops=ops),))
