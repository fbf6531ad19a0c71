"""This module reads what the planner needs from a cluster: racks, disks, sizes and rates. Rates are estimated with
ordinary requests, from two readings of the log end offsets.

Invariant: a partition that is being reassigned counts as it will be afterwards.
"""

from collections import Counter

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.cluster import Node, brokers
from odradek.io.client.admin.configs import BROKER, describe_configs
from odradek.io.client.admin.logs import LogDir, log_dirs, replica_sizes
from odradek.io.client.admin.partitions import reassignments
from odradek.io.client.tasks import sleep
from odradek.io.tools.balance.model import Load, Site
from odradek.io.tools.lag.reading import read


def survey(client: Client, sample_s: float) -> tuple[list[Site], list[Load]]:
    """Read the brokers and the partitions of the cluster as input for the planner. Traffic is sampled for `sample_s`
    seconds; with 0, all rates are 0."""
    growth, readers = _traffic(client, sample_s) if sample_s else ({}, Counter())
    nodes = brokers(client)
    dirs = log_dirs(client, [node.id for node in nodes])
    sizes = replica_sizes(dirs)
    moving = reassignments(client)
    topics = client.metadata().topics
    loads = []
    for name, topic in topics.items():
        for state in topic.partitions:
            partition = TopicPartition(name, state.number)
            size = max(sizes.get(partition, {}).values(), default=0)
            rate = int(size * growth.get(partition, 0))
            replicas = moving[partition].target if partition in moving else state.replicas
            loads.append(Load(*partition, replicas, size, rate, rate * readers[partition]))
    configs = describe_configs(client, BROKER, [str(node.id) for node in nodes])
    machines = {int(node): entry.value for node in configs for entry in configs[node] if entry.name == "broker.machine"}
    return [_site(node, dirs[node.id])._replace(machine=machines.get(node.id)) for node in nodes], loads


def _site(node: Node, dirs: list[LogDir]) -> Site:
    dirs = [directory for directory in dirs if not directory.error]
    if not dirs or any(directory.total <= 0 for directory in dirs):
        return Site(node.id, node.rack)
    capacity = sum(directory.usable + sum(log.size for log in directory.logs.values()) for directory in dirs)
    return Site(node.id, node.rack, sum(directory.total for directory in dirs), capacity)


def _traffic(client: Client, seconds: float) -> tuple[dict[TopicPartition, float], Counter[TopicPartition]]:
    """Sample the cluster for `seconds`. Returns, for each partition, its growth per second as a fraction of its
    records, and the number of active groups that read it."""
    old = read(client)
    sleep(seconds)
    new = read(client)
    seconds = max(seconds, (new.at_ms - old.at_ms) / 1000)
    growth = {
        partition: max(0, end - old.ends.get(partition, end)) / max(1, end - new.starts.get(partition, 0)) / seconds
        for partition, end in new.ends.items()
    }
    active = [name for name, group in new.groups.items() if group.members or new.commits[name] != old.commits.get(name)]
    return growth, Counter(partition for name in active for partition in new.commits[name])
