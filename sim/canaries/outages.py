"""This module lists planted bugs with which every node looks healthy, while an ordinary client gets no work done.

Most of them act only while a broker is fenced, so they end with the repair of the machine. The last one lets the
requests that wait stop all other clients, as a release did.
"""

from functools import partial
from typing import Any, Final

import attrs

from odradek.core.base.machine import Out
from odradek.core.connections.session import Session
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.overlaps import with_choices
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads import client_service, innocent, lasting_fault
from odradek.sim.workloads.table import extended

IS_ONE_FENCED: Final = "any(known.fenced for known in broker.metadata.image.brokers.values())"
"""The condition of the planted outages, as source of the core."""
SCENE_MS: Final = 4000

NAMES_NO_LEADER: Final = Edit(
    "odradek.core.requests.metadata",
    "NO_LEADER if has_failed else state.leader",
    f"NO_LEADER if has_failed or {IS_ONE_FENCED} else state.leader",
)
REFUSES_CONSUMERS: Final = Edit(
    "odradek.core.requests.fetch.views",
    "replica = broker.replica_by_key(key) if self._at_followers else",
    f"if {IS_ONE_FENCED}:\n            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)\n"
    "        replica = broker.replica_by_key(key) if self._at_followers else",
)


def closes_on(api: str) -> Edit:
    """Return the change with which a node closes the connection of each request with this `ApiKey`, while a broker is
    fenced."""
    look_up = "session.handlers.get((key, version))"
    return Edit(
        "odradek.core.requests.dispatch", look_up, f"None if key == ApiKey.{api} and {IS_ONE_FENCED} else {look_up}"
    )


def with_a_stopped_machine(plan: Plan) -> Plan:
    """Add the ending in which a broker is stopped. The ending itself only writes and reads."""
    return with_choices(plan, lasting_fault.NAME, fault="clean stop", role="follower", requests=[], meets_restart=False)


def one_member(plan: Plan) -> Plan:
    """Return a plan with a member of a group, which has long joined when a broker stops."""
    scene = Scene(plan.seed, 3, SCENE_MS)
    scene.change(short_ending=True)
    scene.client("member", 300, group="g", instance="", session_ms=4000, rebalance_ms=4000, leaves=0, vanish=0.0)
    return with_a_stopped_machine(scene.plan)


def one_source(plan: Plan) -> Plan:
    """Return a plan with a transactional producer, in which a broker stops."""
    plan = extended(Scene(plan.seed, 3, SCENE_MS).plan, ["transactions"])
    source = next(client for client in plan.clients if client.kind == "source")
    return with_a_stopped_machine(attrs.evolve(plan, clients=(source,), short_ending=True))


def beside_waiting_produces(plan: Plan) -> Plan:
    """Return a plan in which all nodes but one hang, each in turn, while a producer goes on writing. Only the requests
    of that producer exceed the bound on waiting requests."""
    scene = Scene(plan.seed, 3, 4 * 5000, partitions=3)
    scene.change(short_ending=True)
    scene.configure(queued_request_bytes=2000, connection_request_bytes=500)
    scene.configure({"replica.lag.time.max.ms": "30000", "broker.session.timeout.ms": "9000"})
    for _ in range(3):
        scene.client("idempotent", 500, acks=-1, records_max=5, pad_max=1500, in_flight=5)
    for at_ms, spared in zip(scene.times(3000, 5500), scene.names, strict=False):
        for name in scene.names:
            if name != spared:
                scene.fault(at_ms, "pause", name, ms=4500)
    drawn = extended(scene.plan, [innocent.NAME])
    innocents = [client for client in drawn.clients if client.kind in (innocent.PRODUCER, innocent.CONSUMER)]
    return attrs.evolve(drawn, nodes=scene.plan.nodes, clients=(*scene.plan.clients, *innocents))


def _bound_stops_every_client() -> list[Patch]:
    """While a node's requests exceed their bound, read from no client that has sent a request."""
    real_resume, real_finish = Session.resume_if_drained, Session.finish
    stopped: dict[Session, None] = {}

    def is_of_a_client(session: Session) -> bool:
        return session in stopped or any(call.pool is not session.backlog.nodes for call in session.calls)

    def must_stop(session: Session) -> bool:
        if is_of_a_client(session):
            stopped[session] = None
        return session in stopped

    def finish(session: Session, call: Any, response: Any, out: Out) -> None:
        real_finish(session, call, response, out)
        backlog = session.backlog
        if backlog.bytes < backlog.bytes_max:
            for other in [other for other in stopped if other.backlog is backlog]:
                del stopped[other]
                if not other.closing:
                    real_resume(other, out)

    return [Patch(Session, "_has_too_many_bytes", must_stop), Patch(Session, "finish", finish)]


_outage = partial(Canary, plant=list, nodes=3)

OUTAGE_CANARIES: Final = (
    _outage(
        "no-leaders",
        "Metadata names no leader while a broker is fenced",
        ("HealthyNodesServe",),
        shape=one_member,
        edit=NAMES_NO_LEADER,
    ),
    _outage(
        "no-fetches",
        "the fetches of consumers are refused while a broker is fenced",
        ("HealthyNodesServe",),
        shape=one_member,
        edit=REFUSES_CONSUMERS,
    ),
    *(
        _outage(
            name,
            f"{api} is not served while a broker is fenced",
            (client_service.RULE,),
            shape=shape,
            edit=closes_on(key),
        )
        for name, api, key, shape in (
            ("no-lookups", "FindCoordinator", "FIND_COORDINATOR", one_member),
            ("no-joins", "JoinGroup", "JOIN_GROUP", one_member),
            ("no-heartbeats", "Heartbeat", "HEARTBEAT", one_member),
            ("no-commits", "OffsetCommit", "OFFSET_COMMIT", one_member),
            ("no-end-txn", "EndTxn", "END_TXN", one_source),
        )
    ),
    Canary(
        "waits-stop-all",
        "requests that wait fill queued.max.request.bytes, which then stops every client",
        ("InnocentGetsResponse", "InnocentIsServed"),
        _bound_stops_every_client,
        beside_waiting_produces,
        nodes=3,
    ),
)
