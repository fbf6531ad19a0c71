"""This module defines the metrics that Apache Kafka does not have: the commit journal, memory by table, limits, and
notes.

Notes are the log lines of the node.  A counter that reads them needs no code where the event happens.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from odradek.core.base.notes import (
    HANDSHAKE_FAILED,
    ISR_CHANGE_REFUSED,
    LOG_LINES_DROPPED,
    LOGGED_IN,
    LOGGED_IN_AGAIN,
    LOGIN_FAILED,
    RECOVERING,
    REPLICA_COPIED_AGAIN,
    UNCLEAN_ELECTION,
)
from odradek.core.cluster.totals import Total, of_cluster
from odradek.core.config.node import BROKER_ROLE, CONTROLLER_ROLE
from odradek.core.connections.client_limits import node_connections_max
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.lifecycle import Stage
from odradek.core.metrics.metric import Kind, Metric, Source, Table
from odradek.core.types import VERSION

# The journal ----------------------------------------------------------------------------------------------------------


JOURNAL = Table(
    lambda source: (source.node.store.committer,),
    each=(
        Metric("odradek_journal_bytes", "Size of the commit journal.", attrgetter("recorder.size")),
        Metric("odradek_commits_total", "Group commits.", attrgetter("rounds"), Kind.COUNTER),
        Metric("odradek_commit_batches_total", "Batches in group commits.", attrgetter("batches"), Kind.COUNTER),
        Metric(
            "odradek_disk_full",
            "1 while records are refused because the disk is full.",
            lambda committer: int(committer.fullness.full),
        ),
    ),
)

# Memory and disk ------------------------------------------------------------------------------------------------------


class TableMemory(NamedTuple):
    """The number of bytes that one in-memory table occupies."""

    table: str
    bytes: int


def table_memory(source: Source) -> Iterator[TableMemory]:
    """The memory of each table that counts its bytes."""
    broker, committer = source.node.broker, source.node.store.committer
    yield TableMemory("requests", broker.backlog.bytes - broker.backlog.released.bytes)
    for feature in broker.features.hooks:
        yield from map(TableMemory._make, feature.memory(broker).items())
    yield TableMemory("indexes", committer.indexes.size)


MEMORY = Table(
    table_memory,
    ("table",),
    lambda usage: (usage.table,),
    each=(Metric("odradek_memory_bytes", "Bytes that the entries of a table take.", attrgetter("bytes")),),
)


def of_broker(broker: Broker) -> Iterator[Total]:
    """Yield the usage of each limit on shared resources that a broker enforces."""
    connections_max = min(node_connections_max(broker), broker.config.max_connections)
    yield Total("max.connections", sum(broker.connections_by_host.values()), connections_max)
    for feature in broker.features.hooks:
        yield from feature.totals(broker)


def totals(source: Source) -> Iterator[Total]:
    """Yield the usage of each limit on shared resources that this node enforces in its roles."""
    broker = source.node.broker
    if source.node.stage is not Stage.SERVING:
        return
    if CONTROLLER_ROLE in broker.config.process_roles:
        yield from of_cluster(broker.metadata.image, broker.limits)
    if BROKER_ROLE in broker.config.process_roles:
        yield from of_broker(broker)


TOTALS = Table(
    totals,
    ("setting",),
    lambda total: (total.setting,),
    each=(
        Metric("odradek_limit", "A resource limit that all clients share.", attrgetter("bound")),
        Metric("odradek_limit_used", "How much of a resource limit is used.", attrgetter("used")),
    ),
)

ADVICE = Table(
    lambda source: (source.node.broker.metadata.advice,) if source.node.stage is Stage.SERVING else (),
    each=(
        Metric(
            "odradek_internal_topics_with_too_few_replicas",
            "Topics of coordinators that have fewer replicas than this broker's settings ask for.",
            lambda advice: len(advice.shortfalls),
        ),
    ),
    role=BROKER_ROLE,
)

SPACE = Table(
    lambda source: () if source.node.broker.disk_space.total < 0 else (source.node.broker.disk_space,),
    each=(
        Metric("odradek_disk_bytes", "Size of the file system with the data.", attrgetter("total")),
        Metric("odradek_disk_free_bytes", "Free bytes of the file system with the data.", attrgetter("usable")),
    ),
)

CERTIFICATES = Table(
    lambda source: tuple(source.node.broker.certificates.values()),
    ("listener",),
    lambda certificate: (certificate.listener,),
    each=(
        Metric(
            "odradek_certificate_expiry_timestamp_seconds",
            "When the certificate of a listener expires, or one of its issuers if that is earlier.",
            attrgetter("earliest_expiry"),
        ),
    ),
)

FAULTS = Table(
    lambda source: tuple(source.node.broker.observations.current.values()),
    ("faulty_node", "fault"),
    lambda observed: (str(observed.node), observed.kind.name),
    each=(Metric("odradek_observed_fault", "1 while this node observes a fault of a machine.", lambda observed: 1),),
)

WATCHDOG = Table(
    lambda source: (source.node.broker.watchdog,),
    each=(
        Metric(
            "odradek_impaired",
            "1 while this node has stepped down because of its disk, its network or its clock.",
            lambda watchdog: int(bool(watchdog.impairment)),
        ),
    ),
)

SCRUB = Table(
    lambda source: (source.node.life.scrub,),
    each=(
        Metric("odradek_scrub_bytes_total", "Bytes that the scrub has checked.", attrgetter("bytes"), Kind.COUNTER),
        Metric(
            "odradek_scrub_finished_timestamp_seconds",
            "When the last pass of the scrub ended; 0 if that is not known.",
            lambda scrub: 0 if scrub.state is None else scrub.state.finished // 1000,
        ),
    ),
)

ACCESS = Table(
    lambda source: (source.node.broker,),
    each=(
        Metric("odradek_acls", "ACLs of the cluster.", lambda broker: len(broker.access.acls)),
        Metric(
            "odradek_denials_total", "Permissions that requests lacked.", attrgetter("authorizer.denials"), Kind.COUNTER
        ),
        Metric(
            "odradek_throttled_seconds_total",
            "Time for which connections were not read because of a quota.",
            lambda broker: broker.throttler.delayed_ms / 1000,
            Kind.COUNTER,
        ),
        Metric(
            "odradek_produce_yield_seconds_total",
            "Time for which connections of producers were held back, so that offset commits could go first.",
            lambda broker: broker.commit_priority.held_ns / 1e9,
            Kind.COUNTER,
        ),
    ),
)

LINKS = Table(
    lambda source: tuple(source.node.broker.links.links.values()),
    sums=(
        Metric(
            "odradek_queued_node_requests",
            "Requests to other nodes that wait to be sent.",
            lambda link: len(link.queued),
        ),
    ),
)

# Notes ----------------------------------------------------------------------------------------------------------------


def noted(name: str, help: str, *texts: str, flat: str = "") -> Metric:
    """Declare a counter of how often the node has logged a line (a note) with any of these `texts`."""
    return Metric(name, help, lambda notes: sum(notes.get(text, 0) for text in texts), Kind.COUNTER, flat)


NOTED = Table(
    lambda source: (source.notes,),
    each=(
        noted("odradek_log_lines_dropped_total", "Log lines dropped because stderr was not read.", LOG_LINES_DROPPED),
        noted("odradek_logins_total", "SASL logins, with those that renew a session.", LOGGED_IN, LOGGED_IN_AGAIN),
        noted(
            "odradek_failed_authentications_total",
            "SASL logins and TLS handshakes of clients that failed.",
            LOGIN_FAILED,
            HANDSHAKE_FAILED,
        ),
        noted(
            "kafka_controller_controllerstats_uncleanleaderelections_total",
            "Leaders that this node, as the controller, elected though they were not in sync.",
            UNCLEAN_ELECTION,
            flat="kafka_controller_controllerstats_uncleanleaderelectionspersec",
        ),
        noted(
            "kafka_server_replicamanager_failedisrupdates_total",
            "Changes of in-sync replicas that the controller refused.",
            ISR_CHANGE_REFUSED,
            flat="kafka_server_replicamanager_failedisrupdatespersec",
        ),
        noted(
            "odradek_recoveries_total",
            "Starts after a crash, and damaged replicas that were copied again.",
            RECOVERING,
            REPLICA_COPIED_AGAIN,
        ),
    ),
)

NOTES = Table(
    lambda source: tuple(source.notes.items()),
    ("text",),
    lambda entry: (entry[0],),
    each=(Metric("odradek_notes_total", "Log lines of all levels, by text.", lambda entry: entry[1], Kind.COUNTER),),
)

BUILD = Table(
    lambda source: (source.node,),
    ("version", "node_id", "cluster_id"),
    lambda node: (VERSION, str(node.broker.config.node_id), node.broker.cluster_id),
    each=(Metric("odradek_build_info", "Always 1; the labels say what runs.", lambda node: 1),),
)

TABLES = (
    JOURNAL,
    MEMORY,
    TOTALS,
    ADVICE,
    ACCESS,
    SPACE,
    CERTIFICATES,
    FAULTS,
    WATCHDOG,
    SCRUB,
    LINKS,
    NOTED,
    NOTES,
    BUILD,
)
