"""This module decides whether a cluster has settled: every partition has a leader, and all live replicas are in sync.

It only reads, and relies on the committed metadata of the active controller.
"""

from collections.abc import Container, Iterable, Mapping

from odradek.core.controller.state.image import Image
from odradek.core.kernel.lifecycle import Stage
from odradek.core.types import Offset, TopicPartition
from odradek.sim.world.host import AMONG_NODES, Host


def unsettled(hosts: Iterable[Host], dead: Container[str]) -> str:
    """The first reason why the cluster has not settled; empty if it has."""
    living = [host for host in hosts if host.name not in dead]
    for host in living:
        if host.node is None or not (host.ready if host.plan.is_broker else host.node.stage is Stage.SERVING):
            return f"{host.name} does not serve"
    if len(living) == 1:
        return ""
    deciding = [host for host in living if host.node is not None and host.node.broker.metadata.controller is not None]
    if len(deciding) != 1:
        return f"{len(deciding)} nodes decide"
    (active,) = deciding
    assert active.node is not None
    brokers = [host.node.broker.config.node_id for host in living if host.node and host.plan.is_broker]
    return missing(active.node.broker.metadata.image, brokers)


def lagging(hosts: Iterable[Host]) -> dict[tuple[str, str], Offset]:
    """Return the end offset of each replica that is not in its ISR, by node and log."""
    found = {}
    for host in hosts:
        if host.node is not None and host.ready:
            broker = host.node.broker
            for topic, index, partition in broker.metadata.image.partitions():
                replica = broker.replicas.by_partition.get(TopicPartition(topic.topic_id, index))
                if replica is not None and broker.config.node_id not in partition.isr:
                    found[host.name, replica.log.name] = replica.log.end
    return found


def has_copied(before: Mapping[tuple[str, str], Offset], after: Mapping[tuple[str, str], Offset]) -> bool:
    """Return whether replicas were catching up between two results of `lagging`: some lagged before, and each that
    lags afterwards has advanced."""
    return bool(before) and all(end > before.get(replica, end) for replica, end in after.items())


def is_fully_replicated(hosts: Iterable[Host]) -> bool:
    """Return whether the cluster has settled, and all nodes have the same metadata records and quorum leader. The
    cluster can then lose any one node, including its vote."""
    everyone = list(hosts)
    return not unsettled(everyone, ()) and has_same_metadata(everyone)


def has_same_metadata(hosts: list[Host]) -> bool:
    """Return whether all these nodes run, and have the same durable metadata records and the same quorum leader."""
    logs = [host.node.broker.metadata for host in hosts if host.node is not None and host.node.stage in AMONG_NODES]
    if len(logs) < len(hosts) or any(metadata.raft is None or metadata.raft.leader is None for metadata in logs):
        return False
    positions = {
        (metadata.raft.epoch, metadata.raft.leader, metadata.log.end, metadata.log.durable)
        for metadata in logs
        if metadata.raft is not None
    }
    return len(positions) == 1 and all(metadata.log.durable == metadata.log.end for metadata in logs)


def has_dynamic_voters(host: Host) -> bool:
    """Whether a node that has loaded its metadata takes the voters from its metadata log."""
    return host.raft is not None and host.raft.history.kraft_version > 0


def quorum_survives_wipe(lost: Host, hosts: Iterable[Host]) -> bool:
    """Whether the quorum can survive the loss of this machine's disk.  A voter with a directory id then cannot vote, so
    the other voters must be a majority, even if voters are added meanwhile."""
    if not lost.plan.is_controller:
        return True
    everyone = [host for host in hosts if host.plan.is_controller]
    raft = lost.raft
    if raft is None or raft.history.kraft_version == 0:
        return raft is not None
    voting = {voter.key.directory for voter in raft.voters.voters}
    left = [host for host in everyone if host is not lost and host.identity.directory_id in voting]
    return 2 * len(left) > len(everyone)


def missing(image: Image, living: list[int]) -> str:
    """Describe the first partition that has no living leader, or a living replica out of sync; empty if there is
    none."""
    for topic in image.topics.values():
        for index, partition in enumerate(topic.partitions):
            if partition.leader not in living:
                return f"{topic.name}-{index} is led by {partition.leader}"
            behind = [node for node in partition.replicas if node in living and node not in partition.isr]
            if behind:
                return f"{topic.name}-{index} has {behind} out of sync"
    return ""
