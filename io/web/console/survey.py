"""What the console reads of a cluster beside offsets and groups: brokers, quorum, disks, reassignments, mirrors.

Invariant: a part that cannot be read is left out and named in `problems`.  One that the cluster does not have, or does
not permit, is no problem.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.cluster import Described, Node, brokers, describe_cluster
from odradek.io.client.admin.configs import TOPIC, read_configs
from odradek.io.client.admin.fenced import IS_DOWN
from odradek.io.client.admin.logs import LogDir, log_dirs
from odradek.io.client.admin.notes import hides_topics
from odradek.io.client.admin.partitions import Move, reassignments
from odradek.io.client.admin.tiers import RemotePart, remote_logs
from odradek.io.client.coverage import UNKNOWN_TOPIC
from odradek.io.client.errors import ClientError, ServerError, Unsupported
from odradek.io.client.tasks import both, together
from odradek.io.tools.health.examination import ISR_MIN
from odradek.io.tools.mirror.status import Standing, read_standings

QUORUM_S = 3.0
"""The time limit for describing the quorum. It is needed because a broker does not respond to that request while no
controller leads."""


class Survey(NamedTuple):
    """What the console has read about a cluster's quorum, nodes, log directories, reassignments, mirrors and tiered
    storage. `isr_min` has `min.insync.replicas` by topic, but only for topics that have a replica out of sync."""

    described: Described | None
    nodes: dict[int, Node]
    dirs: dict[int, list[LogDir]]
    moves: dict[TopicPartition, Move]
    isr_min: dict[str, int]
    problems: list[str]
    mirrors: Sequence[Standing] = ()
    remote: Mapping[TopicPartition, RemotePart] = MappingProxyType({})
    hides_topics: bool = False


def survey(client: Client, cluster: Cluster) -> Survey:
    problems = []

    def tried[T](part: str, read: Callable[[], T]) -> T | None:
        try:
            return read()
        except ClientError as error:
            if not is_unavailable(error):
                problems.append(f"{part}: {error}")
            return None

    with client.deadline.within(QUORUM_S):
        described = tried("quorum", partial(describe_cluster, client))
    nodes = described.nodes if described else tried("brokers", partial(brokers, client))
    has_hidden_topics = bool(tried("hidden topics", partial(hides_topics, client)))

    def read_disks(node: int) -> dict[int, list[LogDir]]:
        return tried(f"disks of broker {node}", partial(log_dirs, client, [node])) or {}

    def read_features() -> tuple[Sequence[Standing], Mapping[TopicPartition, RemotePart]]:
        return both(
            lambda: tried("mirrored topics", partial(read_standings, client)) or (),
            lambda: tried("tiered topics", partial(remote_logs, client)) or {},
        )

    disks, features = both(lambda: together(cluster.nodes, read_disks).checked(), read_features)
    mirrors, remote = features
    dirs = {node: directories for of_node in disks.values() for node, directories in of_node.items()}
    under_replicated = [
        topic.name for topic in cluster.topics.values() if any(p.is_under_replicated() for p in topic.partitions)
    ]
    moves = tried("reassignments", partial(reassignments, client)) if under_replicated and described else None
    configs = tried("settings", partial(read_configs, client, TOPIC, under_replicated, keys=(ISR_MIN,)))
    settings = configs.succeeded if configs else {}
    problems += [
        f"settings: {error}"
        for error in (configs.errors if configs else {}).values()
        if not is_unavailable(error) and error.code not in UNKNOWN_TOPIC  # The next reading lacks a deleted topic.
    ][:1]
    isr_min = {
        name: int(setting.value)
        for name, entries in settings.items()
        for setting in entries
        if setting.name == ISR_MIN and setting.value
    }
    by_id = {node.id: node for node in nodes or ()}
    problems += [f"disks of broker {node.id}: {IS_DOWN}" for node in by_id.values() if node.fenced]
    return Survey(described, by_id, dirs, moves or {}, isr_min, problems, mirrors, remote, has_hidden_topics)


def is_unavailable(error: ClientError) -> bool:
    """Whether the cluster lacks this feature, or does not permit it to the console's user."""
    if isinstance(error, ServerError):
        return error.code.name.endswith(("AUTHORIZATION_FAILED", "SECURITY_DISABLED", "UNSUPPORTED_VERSION"))
    return isinstance(error, Unsupported)
