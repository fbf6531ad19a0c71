"""The workload `full-nodes` adds an application that exhausts one limit on connections at every broker.

The application leaks connections, and replaces those that are closed. It has the same address as the nodes, as behind a
proxy. This is load and no fault, so it excuses nothing. It lasts beyond the faults, until every node serves again, and
an operator has lifted the limits through a full broker.

Invariant: a request of one node to another is never refused or delayed by a limit for clients.
"""

from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import CONNECTION_REFUSED, CONNECTION_WAITS
from odradek.core.config.setting import INT_MAX
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.types import CLI_SOFTWARE, MS, VERSION
from odradek.core.wire.frames import API_VERSIONS, encode_request
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.clients.client import Client, Connect, Program, Sleep
from odradek.sim.clients.operators import alteration, quota_change
from odradek.sim.plans.plan import PORT, ClientPlan, Life, Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.net import Conn
from odradek.sim.world.randomness import between, chosen

NAME: Final = "full-nodes"
ADMITTED: Final = "NodesAreAdmitted"
LEAKER: Final = "leaker"
SHARED_ADDRESS: Final = "10.9.9.9"
INTERNAL_PORT: Final = 9192
LIFTED: Final = "limits lifted at a full broker"

NUMBERS: Final = ("max.connections", "listener.name.plaintext.max.connections")
RATES: Final = ("max.connection.creation.rate", "listener.name.plaintext.max.connection.creation.rate")
PER_ADDRESS: Final = "max.connections.per.ip"
OVERRIDES: Final = "max.connections.per.ip.overrides"
QUOTA: Final = "connection_creation_rate"
BUILT_IN: Final = ("connections_max", "connections_per_host")
LOGINS: Final = "logins_max"

RATE: Final = 3
ROUND_MS: Final = 250
"""The interval at which the application opens connections."""
EXCESS: Final = 3
"""How many connections it wants beyond the limit. After a refusal, it also opens only so many in a round."""


def fits(plan: Plan) -> bool:
    """The workload fits clusters that will settle, and in which no other client sets quotas or rights."""
    return len(plan.nodes) > 1 and not plan.beyond and not {"access", "quotas", "mirror"} & set(plan.workloads)


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the limit, and whether brokers have a listener of their own."""
    has_logins = "logins" in plan.workloads
    limit = chosen(rng, (*NUMBERS, *RATES, PER_ADDRESS, OVERRIDES, QUOTA, *BUILT_IN, *[LOGINS] * 3 * has_logins))
    if rng.random() < 0.3:
        nodes = [
            attrs.evolve(node, lives=tuple(_with_internal_listener(life, node.name) for life in node.lives))
            if node.is_broker
            else node
            for node in plan.nodes
        ]
        plan = attrs.evolve(plan, nodes=tuple(nodes))
    return exhausting(plan, limit, between(rng, 0, plan.safety_ms // 2))


def exhausting(plan: Plan, limit: str, start_ms: int) -> Plan:
    """Return the plan with a limit that is enough for its clients, and the application that exhausts it."""
    number = 2 * len(plan.clients) + 10
    if limit in (*BUILT_IN, LOGINS):
        plan = configured(plan, {}, {limit: number})
    elif limit == OVERRIDES:
        number = 2
        plan = configured(plan, {limit: f"{SHARED_ADDRESS}:{number}"}, {})
    elif limit != QUOTA:
        plan = configured(plan, {limit: str(RATE if limit in RATES else number)}, {})
    options = {"limit": limit, "connections": number + EXCESS}
    client = ClientPlan(name=NAME, kind=NAME, start_ms=start_ms, ops=1, gap_ms=ROUND_MS, options=options)
    return attrs.evolve(plan, clients=(*plan.clients, client))


def _with_internal_listener(life: Life, node: str) -> Life:
    protocols = life.config.get("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT")
    config = {
        "listeners": f"{life.config['listeners']},INTERNAL://{node}:{INTERNAL_PORT}",
        "listener.security.protocol.map": f"{protocols},INTERNAL:{protocols.rpartition(':')[2]}",
        "inter.broker.listener.name": "INTERNAL",
    }
    return attrs.evolve(life, config=life.config | config)


def attach(run: Simulation) -> None:
    """Add the program and the checker, and give nodes, application and operator one address."""
    for host in run.hosts.values():
        host.peer_addresses = dict.fromkeys((*run.hosts, LEAKER, NAME), SHARED_ADDRESS)
    run.programs[NAME] = partial(_exhaust_and_lift, run)
    run.disturbers += [client for client in run.clients if client.plan.kind == NAME]
    run.watch.others.append(NodesAreAdmitted(frozenset(run.hosts)))


def _exhaust_and_lift(run: Simulation, client: Client) -> Program:
    limit = client.plan.options["limit"]
    if limit == QUOTA:
        yield from _as_operator(client, quota_change({"ip": SHARED_ADDRESS}, connection_creation_rate=1), "entries")
    leaks = [Leak(client, node) for node in client.nodes]
    for leak in leaks:
        leak.open_more()
    client.activity = "waiting for all brokers to serve, while clients are at their limit"
    while not (client.final and all(run.hosts[node].ready for node in client.nodes)):
        yield Sleep(ROUND_MS)
    if limit == QUOTA:
        yield from _as_operator(client, quota_change({"ip": SHARED_ADDRESS}, connection_creation_rate=None), "entries")
        client.world.count(LIFTED)
    elif limit not in (*BUILT_IN, LOGINS):
        value = f"{SHARED_ADDRESS}:{INT_MAX}" if limit == OVERRIDES else str(INT_MAX)
        yield from _as_operator(client, alteration(BROKER_RESOURCE, "", {limit: value}), "responses")
        client.world.count(LIFTED)
    for leak in leaks:
        leak.end()


def _as_operator(client: Client, request: Any, results_field: str) -> Program:
    """Send a request on new connections, as the command line does, until it has succeeded."""
    greeting = ApiVersionsRequest(client_software_name=CLI_SOFTWARE, client_software_version=VERSION)
    while True:
        client.activity = "changing a limit on connections"
        node = chosen(client.rng, client.nodes)
        response = None
        is_greeted = (yield Connect(node)) and (yield from client.request(greeting, at=node))
        if is_greeted and (yield from client.reached(node)):
            response = yield from client.request(request, at=node)
        client.disconnect_all()
        if response is not None and not getattr(response, results_field)[0].error_code:
            return
        yield client.pause()


class Leak:
    """The connections of the application to one broker. Some send an ApiVersions request, and the others nothing."""

    def __init__(self, client: Client, node: str) -> None:
        self._client = client
        self._node = node
        self._is_against_rate = client.plan.options["limit"] in (*RATES, QUOTA)
        self._conns: dict[Conn, None] = {}
        self._dialling = 0
        self._was_refused = False
        self._has_ended = False

    def open_more(self) -> None:
        """Open the missing connections, now and in every further round."""
        client = self._client
        if self._has_ended:
            return
        missing = client.plan.options["connections"] - len(self._conns) - self._dialling
        for _ in range(min(missing, EXCESS) if self._was_refused else missing):
            self._dialling += 1
            client.net.dial(LEAKER, self._node, PORT, self, self._dialled)
        self._was_refused = False
        client.world.after(ROUND_MS * MS, LEAKER, self.open_more)

    def end(self) -> None:
        """Close all connections, and open no more."""
        self._has_ended = True
        for conn in list(self._conns):
            conn.close(by_server=False)

    def _dialled(self, conn: Conn | None) -> None:
        self._dialling -= 1
        if conn is None:
            self._was_refused = True
            return
        self._conns[conn] = None
        if self._has_ended:
            conn.close(by_server=False)
        elif self._is_against_rate or self._client.rng.random() < 0.5:
            chunks: Any = encode_request(API_VERSIONS, 0, 1, LEAKER, ApiVersionsRequest())
            conn.send(to_server=True, data=b"".join(chunks))

    def arrived(self, conn: Conn, data: bytes) -> None:
        if self._is_against_rate:  # Only new connections use up a rate.
            del self._conns[conn]
            conn.close(by_server=False)

    def broke(self, conn: Conn) -> None:
        if conn in self._conns:
            del self._conns[conn]
            self._was_refused = True


class NodesAreAdmitted:
    """This `Watcher` fails a run in which a limit strikes a node's connection as it opens, or as a request arrives on
    it. The world knows who has opened each connection."""

    def __init__(self, nodes: frozenset[str]) -> None:
        self._nodes = nodes

    def began(self, host: Host) -> None:
        pass

    def dies(self, host: Host, power: bool) -> None:
        pass

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if not isinstance(event, ev.Opened | ev.Received):
            return
        for effect in effects:
            if type(effect) is ef.Note and effect.text in (CONNECTION_REFUSED, CONNECTION_WAITS):
                conn = host.net.conns.get(effect.fields["conn"])
                if conn is not None and conn.client in self._nodes:
                    raise Violation(ADMITTED, f"{host.name} treats {conn.client} as a client: {effect.text}")
