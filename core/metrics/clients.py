"""This module defines the metrics of clients' traffic, requests and connections, under Apache Kafka's names.

The metrics of a topic are shown for each topic, and once without a topic label for all topics together.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from odradek.core.base.traffic import Traffic
from odradek.core.connections.session import Session
from odradek.core.kernel.broker import Broker
from odradek.core.metrics.metric import Kind, Labels, Metric, Source, Table
from odradek.core.replica.topic import Topic
from odradek.core.requests.fetch.replica_view import FETCH_CONSUMER, FETCH_FOLLOWER
from odradek.core.wire.registry import APIS

COUNTER = Kind.COUNTER
FETCH = 1
TOPIC, REQUEST = "kafka_server_brokertopicmetrics", "kafka_network_requestmetrics"


class TopicTraffic(NamedTuple):
    """The traffic counters of a topic.  An empty `name` stands for the sum of all deleted topics."""

    name: str
    traffic: Traffic


def topics(source: Source) -> Iterator[TopicTraffic | None]:
    """Yield the traffic of each topic that clients have used on this node, and None for each other topic."""
    for topic in tuple(source.node.broker.topics.values()):
        traffic = topic.traffic
        yield TopicTraffic(topic.name, traffic) if traffic.produces or traffic.records_in or traffic.fetches else None


def all_topics(source: Source) -> Iterator[TopicTraffic | None]:
    """Every topic that was used here, and one entry with the sums of deleted topics."""
    yield TopicTraffic("", source.node.broker.deleted_traffic)
    yield from topics(source)


def _topic(name: str, help: str, field: str) -> Metric:
    """Declare a per-topic counter that reads the attribute `field` of `Traffic`."""
    return Metric(f"{TOPIC}_{name}_total", help, attrgetter(f"traffic.{field}"), COUNTER, f"{TOPIC}_{name}persec")


_TOPICS = (
    _topic("messagesin", "Records that clients produced.", "records_in"),
    _topic("bytesin", "Bytes of records that clients produced.", "bytes_in"),
    _topic("bytesout", "Bytes of records sent to clients.", "bytes_out"),
    _topic("bytesrejected", "Bytes of batches that were too large.", "bytes_rejected"),
    _topic("totalproducerequests", "Batches that clients sent.", "produces"),
    _topic("failedproducerequests", "Batches refused for an unexpected reason.", "produces_failed"),
    _topic("totalfetchrequests", "Partitions in fetches, those of replicas included.", "fetches"),
)

TOPICS = Table(topics, ("topic",), lambda topic: (topic.name,), each=_TOPICS)
ALL_TOPICS = Table(all_topics, sums=_TOPICS)


def replicated_topics(source: Source) -> Iterator[Topic | None]:
    """Yield each topic that has replication traffic to or from this node, and None for each other topic."""
    for topic in tuple(source.node.broker.topics.values()):
        yield topic if topic.replication_traffic.bytes_in or topic.replication_traffic.bytes_out else None


def all_replicated(source: Source) -> Iterator[Broker | Topic | None]:
    """Yield each topic that has replication traffic on this node, and the `Broker`, which holds the replication traffic
    of deleted topics."""
    yield source.node.broker
    yield from replicated_topics(source)


REPLICATED_TOPICS = Table(
    replicated_topics,
    ("topic",),
    lambda topic: (topic.name,),
    each=tuple(
        Metric(
            f"odradek_topic_replication_bytes_{way}_total",
            help,
            attrgetter(f"replication_traffic.bytes_{way}"),
            COUNTER,
        )
        for way, help in (("in", "Bytes of a topic copied to here."), ("out", "Bytes of a topic copied from here."))
    ),
)
"""Replication traffic by topic.  It has names of its own, because Kafka has only the totals, and dashboards add up all
series of those names."""

REPLICATION = Table(
    all_replicated,
    sums=(
        Metric(
            f"{TOPIC}_replicationbytesin_total",
            "Bytes that replicas here copied from others.",
            attrgetter("replication_traffic.bytes_in"),
            COUNTER,
            f"{TOPIC}_replicationbytesinpersec",
        ),
        Metric(
            f"{TOPIC}_replicationbytesout_total",
            "Bytes that replicas elsewhere copied from here.",
            attrgetter("replication_traffic.bytes_out"),
            COUNTER,
            f"{TOPIC}_replicationbytesoutpersec",
        ),
        *(
            Metric(f"{name}_total", "Always 0: there is one record format.", lambda item: 0, COUNTER, f"{name}persec")
            for name in (f"{TOPIC}_producemessageconversions", f"{TOPIC}_fetchmessageconversions")
        ),
    ),
)


class RequestCount(NamedTuple):
    """How often one version of an API was requested."""

    name: str
    version: int
    requests: int


def requests(source: Source) -> Iterator[RequestCount]:
    """Yield the request count of each API version that has been used. A fetch is counted twice: as a Fetch, and as a
    consumer's or a replica's fetch."""
    broker = source.node.broker
    counts: dict[tuple[str, int], int] = {}

    def add(name: str, version: int, more: int) -> None:
        if more:
            counts[name, version] = counts.get((name, version), 0) + more

    for_clients, for_nodes = broker.handlers_by_listener
    for api in (*for_clients.values(), *for_nodes.values()):
        add(APIS[api.key].name, api.version, api.count)
        if api.key == FETCH and for_clients.get((FETCH, api.version)) is api:
            replicas = broker.replica_fetches.get(api.version, 0)
            add(FETCH_FOLLOWER, api.version, replicas)
            add(FETCH_CONSUMER, api.version, api.count - replicas)
        elif api.key == FETCH:
            add(FETCH_FOLLOWER, api.version, api.count)
    return (RequestCount(name, version, count) for (name, version), count in counts.items())


REQUESTS = Table(
    requests,
    ("request", "version"),
    lambda count: (count.name, str(count.version)),
    each=(
        Metric(
            f"{REQUEST}_requests_total",
            "Requests of an API; Fetch counts again as FetchConsumer or FetchFollower.",
            attrgetter("requests"),
            COUNTER,
            f"{REQUEST}_requestspersec",
        ),
    ),
)

# Connections ----------------------------------------------------------------------------------------------------------

SOCKETS, FLAT_SOCKETS = "kafka_server_socket_server_metrics", "kafka_server_socketservermetrics"
PROCESSOR: Labels = (("networkProcessor", "0"),)
"""Kafka's label of the network thread.  A node reports one processor, for all listeners."""


def _software(session: Session) -> Labels | None:
    name, version = session.software
    if not name:
        return None
    software = (("clientSoftwareName", name[:SOFTWARE_CHARS]), ("clientSoftwareVersion", version[:SOFTWARE_CHARS]))
    return (*software, ("listener", session.listener), *PROCESSOR)


SOFTWARE_CHARS = 50
"""The name and version of a client library are cut to this length, because clients choose these texts."""

CONNECTIONS = Table(
    lambda source: tuple(source.node.broker.sessions.values()),
    groups=(
        Metric(
            f"{SOCKETS}_connection_count",
            "Open connections.",
            lambda session: (("listener", session.listener), *PROCESSOR),
            flat_name=f"{FLAT_SOCKETS}_connection_count",
        ),
        Metric(
            f"{SOCKETS}_connections_software",
            "Open connections by client library.",
            _software,
            flat_name=f"{FLAT_SOCKETS}_connections",
        ),
    ),
)


class ListenerCount(NamedTuple):
    """Connections of one listener since the process started."""

    listener: str
    accepted: int
    closed: int


def listeners(source: Source) -> Iterator[ListenerCount]:
    """Every listener that has accepted a connection."""
    broker = source.node.broker
    for name, accepted in tuple(broker.accepted_connections.items()):
        yield ListenerCount(name, accepted, broker.closed_connections.get(name, 0))


LISTENERS = Table(
    listeners,
    ("listener", "networkProcessor"),
    lambda count: (count.listener, "0"),
    each=(
        Metric(
            f"{SOCKETS}_connection_creation_rate",
            "Connections accepted per second.",
            attrgetter("accepted"),
            Kind.RATE,
            f"{FLAT_SOCKETS}_connection_creation_rate",
        ),
        Metric(
            f"{SOCKETS}_connection_close_rate",
            "Connections closed per second.",
            attrgetter("closed"),
            Kind.RATE,
            f"{FLAT_SOCKETS}_connection_close_rate",
        ),
    ),
)

# Requests that wait, fetch sessions ----------------------------------------------------------------------------------

OPERATIONS = {0: "Produce", 1: "Fetch", 11: "Rebalance", 21: "DeleteRecords", 43: "ElectLeader"}
"""Apache Kafka's names for delayed operations, by API key. Other parked requests are reported under the name of their
API."""

PARKED = Table(
    lambda source: tuple(source.node.broker.parked),
    groups=(
        Metric(
            "kafka_server_delayedoperationpurgatory_purgatorysize",
            "Requests that wait for data, replicas, the controller or a rebalance.",
            lambda call: (("delayedOperation", OPERATIONS.get(call.api_key) or APIS[call.api_key].name),),
        ),
    ),
    sums=(Metric("odradek_parked_requests", "Requests of all APIs that wait.", lambda call: 1),),
)

TABLES = (TOPICS, ALL_TOPICS, REPLICATION, REPLICATED_TOPICS, REQUESTS, CONNECTIONS, LISTENERS, PARKED)
