"""The workload `least-rights` gives the nodes no right but CLUSTER_ACTION, and exhausts the quotas of their user.

A starting node admits only super users. So the other nodes are super users to a node until it enforces the ACL for
CLUSTER_ACTION, and from then on they are `User:node`, on both kinds of listeners. One *greedy* client is `User:node`
too. It has further rights, which hold only for its address, and it exceeds the quotas on bytes, request time and
created partitions. All other clients are super users without quotas.

`checkers/node_requests.py` checks the requests of the nodes.

Invariant: the greedy client is throttled, although it has the user and the client id of a node (`ThrottledByQuota`).
"""

from collections.abc import Mapping
from random import Random
from typing import Any, Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.connections.session import ANONYMOUS, Session
from odradek.core.security import quota
from odradek.core.security.acl import (
    CLUSTER_NAME,
    CREATION,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    as_fields,
)
from odradek.core.types import MS, ConnId
from odradek.core.wire.acls import AclCreation, CreateAclsRequest
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, Connect, Program
from odradek.sim.clients.contents import codes
from odradek.sim.clients.operators import quota_change
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.access import AUTHORIZER
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

KIND: Final = "greedy"
ADDRESS: Final = "192.0.2.7"
"""The name of the greedy client, which the network uses as its address."""
USER: Final = "node"
PRINCIPAL: Final = f"User:{USER}"
GAP_MS: Final = 1_000
TIMEOUT_MS: Final = 2_000
REQUEST_TIME_MS: Final = 600
"""The request time that each visit of the greedy client takes. It uses up the quota of a minute."""

RATES: Final = {
    quota.PRODUCE_RATE: 1.0,
    quota.FETCH_RATE: 1.0,
    quota.REQUEST_PERCENTAGE: 1.0,
    quota.MUTATION_RATE: 0.01,
}
NODE_ACL: Final = Acl(
    ResourceType.CLUSTER, CLUSTER_NAME, PatternType.LITERAL, PRINCIPAL, "*", Operation.CLUSTER_ACTION, Permission.ALLOW
)
GREEDY_ACL: Final = Acl(
    ResourceType.TOPIC, "*", PatternType.LITERAL, PRINCIPAL, ADDRESS, Operation.ALL, Permission.ALLOW
)

RESTRICTED: Final = "requests of nodes with only CLUSTER_ACTION"
THROTTLED: Final = "greedy client throttled: "
"""The prefix of the counters of throttled requests."""

CONFLICTING: Final = frozenset(
    ("access", "forgotten-authorizer", "logins", "mirror", "quotas", "subscribers", "upgrade")
)
"""The workloads that have principals or quotas of their own, may lack an authorizer, or begin without ACLs."""


def fits(plan: Plan) -> bool:
    """The workload fits clusters that lose no committed metadata."""
    return len(plan.nodes) > 1 and not plan.beyond and CONFLICTING.isdisjoint(plan.workloads)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add an authorizer and the greedy client."""
    client = ClientPlan(name=ADDRESS, kind=KIND, start_ms=0, ops=plan.safety_ms // GAP_MS, gap_ms=GAP_MS, options={})
    return attrs.evolve(configured(plan, AUTHORIZER, {}), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the greedy client, and the watcher that gives connections their principals."""
    rights = LeastRights(run.plan, run.hosts)
    run.watch.others.append(rights)
    run.programs[KIND] = rights.exhaust_quotas


class LeastRights:
    """The program of the greedy client, and the `Watcher` that stands in for logins."""

    def __init__(self, plan: Plan, hosts: Mapping[str, Host]) -> None:
        self._plan = plan
        self._hosts = hosts
        self._enforces: dict[str, bool] = {}
        """For each node, whether its process enforces `NODE_ACL`."""
        self._is_set_up = False
        """Whether the greedy client has created the ACLs and the quotas, for which it is a super user."""

    def began(self, host: Host) -> None:
        self._enforces[host.name] = False

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        broker = host.node.broker
        enforces = NODE_ACL in broker.access.acls and host.node.life.is_current()
        if enforces != self._enforces[host.name]:
            self._enforces[host.name] = enforces
            for session in broker.sessions.values():
                self._set_principal(host, session)
        elif type(event) is ev.Opened and event.conn in broker.sessions:
            self._set_principal(host, broker.sessions[event.conn])
        elif enforces and type(event) is ev.Received and host.sent is not None and event.conn in broker.sessions:
            host.world.count(RESTRICTED)

    def _set_principal(self, host: Host, session: Session) -> None:
        if session.peer[0] in self._hosts:
            session.principal = PRINCIPAL if self._enforces[host.name] else ANONYMOUS
        elif session.peer[0] == ADDRESS and self._is_set_up:
            session.principal = PRINCIPAL

    def exhaust_quotas(self, client: Client) -> Program:
        """Create the ACLs and the quotas. Then exceed the quotas at each broker in turn, until the faults end."""
        client.accounts = ()  # It writes no records.
        for request in (_acl_creation(), quota_change({quota.USER: USER}, **RATES)):
            while (response := (yield from client.request(request, TIMEOUT_MS))) is None or codes(response):
                if client.final:
                    return
                yield client.pause()
        self._is_set_up = True
        client.client_id = "node-1"
        factor = min(REPLICAS_MAX, len(client.nodes))
        topic = CreatableTopic(name=KIND, num_partitions=1, replication_factor=factor)
        creation = CreateTopicsRequest(topics=(topic,), timeout_ms=TIMEOUT_MS // 2)
        while client.more() and not client.final:
            node = client.nodes[client.left % len(client.nodes)]
            yield from self._send(client, node, creation, None)
            yield from self._send(client, node, self._fetch(), messages.BY_NAME)
            yield from self._exceed_bytes_and_time(client, node)
            client.disconnect_all()
            yield client.gap()

    def _send(self, client: Client, node: str, request: Any, version: int | None) -> Program:
        """Send a request on a new connection, because the node does not read from a throttled one."""
        if (yield Connect(node)):
            response = yield from client.request(request, TIMEOUT_MS, version, at=node)
            if response is not None and response.throttle_time_ms:
                client.world.count(THROTTLED + type(request).__name__)

    def _exceed_bytes_and_time(self, client: Client, node: str) -> Program:
        """Send a Produce to a topic that does not exist, and report a long request time for it, as a driver does."""
        if not (yield Connect(node)):
            return
        host = self._hosts[node]
        conn = client.channels[node].conn
        assert conn is not None
        has_quotas = host.node is not None and ((quota.USER, USER),) in host.node.broker.access.quotas
        request = messages.produce((f"{KIND}-missing", 0), bytes(100), acks=1)
        response = yield from client.request(request, TIMEOUT_MS, messages.BY_NAME, at=node)
        if response is None or not has_quotas:
            return
        if not response.throttle_time_ms:
            raise Violation("ThrottledByQuota", f"{node} does not delay a client that has the client id of a node")
        client.world.count(THROTTLED + type(request).__name__)
        if host.ready:
            host.post(ev.Spent(ConnId(conn.number), REQUEST_TIME_MS * MS))

    def _fetch(self) -> FetchRequest:
        """Return a Fetch of the first records in each topic of the plan."""
        first = (FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1000),)
        topics = tuple(FetchTopic(topic=topic.name, partitions=first) for topic in self._plan.topics)
        return FetchRequest(max_wait_ms=0, min_bytes=1, max_bytes=1000, topics=topics)


def _acl_creation() -> CreateAclsRequest:
    return CreateAclsRequest(creations=tuple(AclCreation(**as_fields(acl, CREATION)) for acl in (NODE_ACL, GREEDY_ACL)))
