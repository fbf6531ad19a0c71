"""This module defines the metrics of the node itself, the controller and the metadata quorum, under Apache
Kafka's names."""

from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter
from typing import Final

from odradek.core.config.node import CONTROLLER_ROLE
from odradek.core.controller.state.image import NO_LEADER, PartitionImage
from odradek.core.kernel.lifecycle import Stage
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.metrics.metric import Kind, Labels, Metric, ObservedNode, Source, Table
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate, RaftFollower

# The node -------------------------------------------------------------------------------------------------------------

STATES: Final = {
    Stage.NEW: 1,
    Stage.OPENING: 2,
    Stage.LOADING: 2,
    Stage.RECOVERING: 2,
    Stage.JOINING: 1,
    Stage.SERVING: 3,
    Stage.STOPPING: 7,
    Stage.HALTED: 0,
}
"""The value of Apache Kafka's `BrokerState` for each stage of a node."""

LEAVING: Final = 6
"""The `BrokerState` of a node in controlled shutdown: other nodes take over the partitions that it leads."""


def _state(node: ObservedNode) -> int:
    return LEAVING if node.stage is Stage.STOPPING and node.broker.ready else STATES[node.stage]


def _fetch_sessions(node: ObservedNode) -> int:
    return len(node.broker.fetch_sessions) + len(node.broker.replica_sessions)


NODE = Table(
    lambda source: (source.node,),
    each=(
        Metric(
            "kafka_server_kafkaserver_brokerstate", "1 starting, 2 recovering, 3 running, 6 and 7 stopping.", _state
        ),
        Metric(
            "kafka_server_fetchsessioncache_numincrementalfetchsessions",
            "Incremental fetch sessions.",
            _fetch_sessions,
        ),
        Metric(
            "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached",
            "Partitions in incremental fetch sessions.",
            lambda node: node.broker.fetch_sessions.partitions + node.broker.replica_sessions.partitions,
        ),
        Metric(
            "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total",
            "Fetch sessions that were evicted.",
            lambda node: node.broker.fetch_sessions.evicted + node.broker.replica_sessions.evicted,
            Kind.COUNTER,
            "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec",
        ),
        Metric(
            "kafka_log_logmanager_offlinelogdirectorycount",
            "Always 0: a node stops when its data directory fails.",
            lambda node: 0,
        ),
    ),
)

# The controllers ------------------------------------------------------------------------------------------------------


def metadata(source: Source) -> Iterable[MetadataLog]:
    """The metadata of this node, once it is loaded."""
    metadata_log = getattr(source.node.broker, "metadata", None)
    return () if metadata_log is None or metadata_log.raft is None else (metadata_log,)


def partitions(source: Source) -> Iterator[PartitionImage]:
    """Every partition of the cluster."""
    for metadata_log in metadata(source):
        for topic in tuple(metadata_log.image.topics.values()):
            yield from tuple(topic.partitions)


CONTROLLER = "kafka_controller_kafkacontroller"

CONTROLLERS = Table(
    metadata,
    role=CONTROLLER_ROLE,
    each=(
        Metric(
            f"{CONTROLLER}_activecontrollercount",
            "1 on the active controller.",
            lambda quorum: int(quorum.controller is not None),
        ),
        Metric(f"{CONTROLLER}_globaltopiccount", "Topics of the cluster.", lambda quorum: len(quorum.image.topics)),
        Metric(f"{CONTROLLER}_globalpartitioncount", "Partitions of the cluster.", attrgetter("image.partition_count")),
        Metric(
            f"{CONTROLLER}_activebrokercount",
            "Registered brokers that are not fenced.",
            lambda quorum: sum(not broker.fenced for broker in quorum.image.brokers.values()),
        ),
        Metric(
            f"{CONTROLLER}_fencedbrokercount",
            "Registered brokers that are fenced.",
            lambda quorum: sum(broker.fenced for broker in quorum.image.brokers.values()),
        ),
        Metric(
            f"{CONTROLLER}_lastappliedrecordoffset",
            "The last applied metadata record.",
            lambda quorum: quorum.applied - 1,
        ),
        Metric(
            f"{CONTROLLER}_metadataerrorcount",
            "Always 0: a record that cannot be applied stops the node.",
            lambda quorum: 0,
        ),
    ),
)

PARTITIONS = Table(
    partitions,
    role=CONTROLLER_ROLE,
    sums=(
        Metric(
            f"{CONTROLLER}_offlinepartitionscount",
            "Partitions without a leader.",
            lambda partition: partition.leader == NO_LEADER,
        ),
        Metric(
            f"{CONTROLLER}_preferredreplicaimbalancecount",
            "Partitions not led by their first replica.",
            lambda partition: partition.leader != partition.replicas[0],
        ),
    ),
)

# The quorum -----------------------------------------------------------------------------------------------------------

RAFT, FLAT_RAFT = "kafka_server_raftmetrics", "kafka_server_raft_metrics"


def _raft(name: str, help: str, read: Callable[[MetadataLog], int | None], kind: Kind = Kind.GAUGE) -> Metric:
    """Declare a metric of the quorum. It gets two names, with the prefixes `RAFT` and `FLAT_RAFT`, because dashboards
    for Apache Kafka use either (see `Metric.flat_name`)."""
    return Metric(f"{RAFT}_{name}", help, read, kind, f"{FLAT_RAFT}_{name}")


def _raft_of(metadata: MetadataLog) -> Raft:
    assert metadata.raft is not None, "`metadata` yields it only with its quorum"
    return metadata.raft


def _vote(metadata: MetadataLog) -> int:
    """The node that this one voted for in the epoch, -1 for none.  A leader and a candidate have voted for
    themselves."""
    raft = _raft_of(metadata)
    if isinstance(raft.role, RaftLeader | Candidate):
        return raft.key.id
    voted = raft.election_store.election.voted
    return -1 if voted is None else voted.id


def _appended(metadata: MetadataLog) -> int | None:
    return metadata.log.traffic.records_in if isinstance(_raft_of(metadata).role, RaftLeader) else None


def _fetched(metadata: MetadataLog) -> int | None:
    return None if isinstance(_raft_of(metadata).role, RaftLeader) else metadata.log.traffic.records_in


def _role(metadata: MetadataLog) -> Labels:
    raft = _raft_of(metadata)
    watches = isinstance(raft.role, RaftFollower) and not raft.is_voter
    return (("current_state", "observer" if watches else raft.role.name.lower()),)


QUORUM = Table(
    metadata,
    each=(
        _raft(
            "current_leader",
            "The node that leads the metadata quorum, -1 for none.",
            lambda quorum: _raft_of(quorum).leader,
        ),
        _raft("current_epoch", "The epoch of the quorum.", lambda quorum: _raft_of(quorum).epoch),
        _raft("current_vote", "The node that this one voted for in the epoch, -1 for none.", _vote),
        _raft("high_watermark", "Metadata records that are committed.", lambda quorum: _raft_of(quorum).high_watermark),
        _raft("log_end_offset", "The end of the metadata log on this node.", attrgetter("log.end")),
        _raft("log_end_epoch", "The epoch of the last metadata record.", attrgetter("log.latest_epoch")),
        _raft("append_records_rate", "Metadata records appended per second as the leader.", _appended, Kind.RATE),
        _raft("fetch_records_rate", "Metadata records fetched per second from the leader.", _fetched, Kind.RATE),
    ),
    groups=(Metric(f"{RAFT}_current_state", "The role of this node.", _role, flat_name=f"{FLAT_RAFT}_current_state"),),
)

TABLES = (NODE, CONTROLLERS, PARTITIONS, QUORUM)
