"""The recounts of the totals of connections, of their requests and of their fetch sessions."""

from collections.abc import Iterator

from odradek.core.connections.backlog import RequestPool
from odradek.core.connections.client_limits import ClientLimits
from odradek.core.connections.fetch_sessions import FetchSessions
from odradek.core.connections.reserve import SMALL_FRAME_BYTES, Reserve
from odradek.core.connections.revocations import Revocations
from odradek.core.connections.writers import Writers
from odradek.core.features.audit.topic_uses import TopicUses
from odradek.core.features.telemetry.readings import Readings
from odradek.core.kernel.broker import Broker
from odradek.core.metadata.admission import NodeAdmission
from odradek.core.metadata.first_election import FirstElection
from odradek.core.requests.produce.general import CLOSED_LANE, ProduceTask
from odradek.core.security.sasl.exchange import StoredCredential
from odradek.sim.checkers.totals.recount import Instances, Total, recounts, tally


@recounts("connections/backlog.bytes", "connections/session.bytes")
def backlog(instances: Instances) -> Iterator[Total]:
    """The requests in progress are those of the open connections, and those with acks=0 that outlast theirs."""
    for broker in instances.of(Broker):
        calls = [call for session in broker.sessions.values() for call in session.calls]
        calls += [
            task.pending.call
            for task in instances.of(ProduceTask)
            if task.lane == CLOSED_LANE and task.pending.is_appending
        ]
        yield Total("the bytes of the backlog", broker.backlog.bytes, sum(call.size for call in calls))
        for pool in instances.of(RequestPool):
            yield Total("the bytes of a pool", pool.bytes, sum(call.size for call in calls if call.pool is pool))


@recounts("connections/client_limits.counts", "connections/reserve._kept_bytes")
def connection_limits(instances: Instances) -> Iterator[Total]:
    for broker in instances.of(Broker):
        sessions = broker.sessions.values()
        for limits in instances.of(ClientLimits):
            clients = {session: limits._pools[session] for session in sessions if session in limits._pools}
            by_pool_and_host = tally([(pool, session.peer[0]) for session, pool in clients.items()])
            yield Total("the clients by pool", limits._by_pool, tally(list(clients.values())))
            yield Total("the clients by pool and address", limits._by_pool_and_host, by_pool_and_host)
            yield Total("the clients by listener", limits._by_listener, tally([client.listener for client in clients]))
            yield Total(
                "the clients by address", broker.connections_by_host, tally([client.peer[0] for client in clients])
            )
        newcomers = [session.newcomer for session in sessions if session.newcomer is not None]
        sizes = [len(frame) for newcomer in newcomers for frame in newcomer.frames if len(frame) > SMALL_FRAME_BYTES]
        for reserve in instances.of(Reserve):
            reserved = [newcomer for group in reserve._groups.values() for newcomer in group]
            of_nodes = sum(session in reserve._nodes for session in sessions)
            yield Total("the bytes that wait for a connection rate", reserve._kept_bytes, sum(sizes))
            yield Total("the connections in the reserve", len(reserved), len(set(reserved).intersection(newcomers)))
            yield Total("the connections of nodes", len(reserve._nodes), of_nodes)


@recounts("connections/fetch_sessions.partitions", "connections/fetch_sessions.positions")
def fetch_sessions(instances: Instances) -> Iterator[Total]:
    for cache in instances.of(FetchSessions):
        cached = sum(len(session.cached) for session in cache._by_use.values())
        yield Total("the partitions of fetch sessions", cache.partitions, cached)
    for broker in instances.of(Broker):
        budget = broker.position_budget
        holders = [session.sessionless_fetch for session in broker.sessions.values()]
        reserved = sum(budget._by_use[holder][0] for holder in holders if holder in budget._by_use)
        yield Total("the positions of consumers without a session", budget.positions, reserved)


@recounts("connections/revocations._by_credential")
def watched_credentials(instances: Instances) -> Iterator[Total]:
    """A credential is watched only for the sessions whose last login has used it."""
    for revocations in instances.of(Revocations):
        watched, of_session = revocations._by_credential.values(), revocations._of_session
        yield Total("the watched credentials", len(watched), len(set(watched).intersection(of_session.values())))
        stored = sum(isinstance(credential, StoredCredential) for credential in revocations._by_credential)
        yield Total("the watched credentials that the metadata can revoke", len(watched), stored)
        for credential in watched:
            own = sum(of_session.get(session) is credential for session in credential.sessions)
            yield Total("the sessions of a credential", len(credential.sessions), own)


@recounts("connections/writers._count")
def topic_writers(instances: Instances) -> Iterator[Total]:
    for writers in instances.of(Writers):
        yield Total("the writers of topics", writers._count, sum(map(len, writers.by_topic.values())))


@recounts("features/audit/topic_uses._bytes")
def audited_topic_uses(instances: Instances) -> Iterator[Total]:
    for uses in instances.of(TopicUses):
        yield Total("the bytes of audited reads and writes", uses._bytes, sum(entry.size for entry in uses._entries))


@recounts("features/telemetry/readings.series")
def client_metrics(instances: Instances) -> Iterator[Total]:
    for readings in instances.of(Readings):
        yield Total("the series of clients' metrics", readings.series, sum(map(len, readings.by_client.values())))


@recounts("metadata/admission._waiting", "metadata/first_election._in_flight", needs_rest=True)
def identity_probes(instances: Instances) -> Iterator[Total]:
    for admission in instances.of(NodeAdmission):
        yield Total("the connections that wait for a probe", admission._waiting, 0)
    for election in instances.of(FirstElection):
        yield Total("the probes before the first election", election._in_flight, 0)
