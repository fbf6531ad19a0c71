"""This module defines the metrics of the replicas on this node and of their logs, under Apache Kafka's names.

A partition that another node leads has no metrics of its in-sync replicas here, where Apache Kafka reports zeros.
"""

from collections.abc import Iterable, Iterator
from operator import attrgetter

from odradek.core.config.node import BROKER_ROLE
from odradek.core.errors import ErrorCode
from odradek.core.metrics.metric import Kind, Metric, Source, Table
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader

Replica = Leader | Follower


def replicas(source: Source) -> Iterable[Replica]:
    """Every replica of this node; none before the metadata is loaded."""
    all_replicas = getattr(source.node.broker, "replicas", None)
    return () if all_replicas is None else tuple(all_replicas.by_partition.values())


def leaders(source: Source) -> Iterator[Leader | None]:
    """The replicas that lead their partitions."""
    return (replica if isinstance(replica, Leader) else None for replica in replicas(source))


def followers(source: Source) -> Iterator[Follower | None]:
    """The replicas that copy from other nodes."""
    return (replica if isinstance(replica, Follower) else None for replica in replicas(source))


def context(source: Source) -> Iterable[ReplicaContext]:
    """The object that all replicas of this node share, once it exists."""
    all_replicas = getattr(source.node.broker, "replicas", None)
    return () if all_replicas is None else (all_replicas.context,)


def _under_replicated(leader: Leader) -> int:
    return 1 if len(leader.isr) < len(leader.replicas) else 0


def _at_min_isr(leader: Leader) -> int:
    in_sync = len(leader.isr)
    return 1 if in_sync == leader.min_isr or in_sync == len(leader.replicas) < leader.min_isr else 0


def _offline(replica: Replica) -> int:
    return replica.failure is not None and replica.failure is ErrorCode.KAFKA_STORAGE_ERROR


KEY = attrgetter("name", "partition.partition")
PARTITION, MANAGER = "kafka_cluster_partition", "kafka_server_replicamanager"

LEADERS = Table(
    leaders,
    ("topic", "partition"),
    KEY,
    each=(
        Metric(f"{PARTITION}_replicascount", "Replicas of a partition.", lambda leader: len(leader.replicas)),
        Metric(f"{PARTITION}_underreplicated", "1 if a replica is not in sync.", _under_replicated),
        Metric(
            f"{PARTITION}_underminisr",
            "1 if too few replicas are in sync.",
            lambda leader: 1 if leader.under_min_isr else 0,
        ),
        Metric(f"{PARTITION}_atminisr", "1 if just enough replicas are in sync.", _at_min_isr),
    ),
    sums=(
        Metric(f"{MANAGER}_leadercount", "Partitions that this node leads.", lambda leader: 1),
        Metric(f"{MANAGER}_underreplicatedpartitions", "Led partitions with a replica not in sync.", _under_replicated),
        Metric(
            f"{MANAGER}_underminisrpartitioncount", "Led partitions with too few in sync.", attrgetter("under_min_isr")
        ),
        Metric(f"{MANAGER}_atminisrpartitioncount", "Led partitions with just enough in sync.", _at_min_isr),
    ),
    role=BROKER_ROLE,
)

REPLICAS = Table(
    replicas,
    ("topic", "partition"),
    KEY,
    each=(
        Metric("kafka_log_log_size", "Bytes of a log on this node.", attrgetter("log.size")),
        Metric("kafka_log_log_logstartoffset", "The first offset of a log.", attrgetter("log.earliest")),
        Metric("kafka_log_log_logendoffset", "The offset after the last record.", attrgetter("log.end")),
    ),
    sums=(
        Metric(f"{MANAGER}_partitioncount", "Replicas on this node.", lambda replica: 1),
        Metric(f"{MANAGER}_offlinereplicacount", "Replicas whose log cannot be used.", _offline),
        Metric(
            f"{MANAGER}_produceridcount", "Idempotent producers remembered.", lambda replica: len(replica.log.producers)
        ),
        Metric(
            "odradek_unsynced_records",
            "Records not yet synced.",
            lambda replica: replica.log.written - replica.log.durable,
        ),
        Metric(
            "odradek_quarantined_logs",
            "Logs that are damaged and not served.",
            lambda replica: bool(replica.log.quarantined),
        ),
    ),
    role=BROKER_ROLE,
)

FOLLOWERS = Table(
    followers,
    peaks=(
        Metric(
            "kafka_server_replicafetchermanager_maxlag",
            "The largest lag of a follower on this node, in committed records.",
            lambda follower: max(0, follower.leader_high_watermark - follower.log.end),
            aggregate_labels=(("clientId", "Replica"),),
        ),
    ),
    role=BROKER_ROLE,
)

ISR_CHANGES = Table(
    context,
    sums=tuple(
        Metric(
            f"{MANAGER}_isr{change}_total",
            f"How often a replica {verb} the in-sync replicas of a partition that this node leads.",
            attrgetter(f"isr_{change}"),
            Kind.COUNTER,
            f"{MANAGER}_isr{change}persec",
        )
        for change, verb in (("shrinks", "left"), ("expands", "joined"))
    ),
    role=BROKER_ROLE,
)

TABLES = (LEADERS, REPLICAS, FOLLOWERS, ISR_CHANGES)
