"""What the other machines need in order to serve while one machine is broken.

Faults may leave a cluster in a state in which it depends on one machine: a quorum that is still growing, or a partition
whose only complete replica is there. Each function returns what the healthy nodes lack, or an empty string.

Invariant: only voter sets, addresses and committed metadata count here, and never what a node reports about its health.
Other checkers judge each change of an ISR, of the eligible replicas and of a registration.
"""

from collections.abc import Collection, Iterator
from typing import Final

from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.raft.voters import ReplicaKey, VoterSet
from odradek.core.types import NodeId
from odradek.sim.checkers.quorum import votes
from odradek.sim.operating.acts import Operator
from odradek.sim.plans.plan import IN_SYNC_MIN, REPLICAS_MAX
from odradek.sim.world.host import Host

LACKING_MS: Final = 3000
"""A request is given up for good once the healthy nodes have lacked something for this long without a break. After a
shorter lack, as while a change of the voters commits, it must still succeed."""


def healthy_hosts(operator: Operator, broken: Collection[Host]) -> list[Host]:
    """Return the nodes that are not broken, and that can find the quorum without a broken one."""
    others = [host for host in operator.hosts if host not in broken]
    return [host for host in others if any(_voter_sets(host)) or _has_bootstrap_server(host, others)]


def _has_bootstrap_server(host: Host, others: list[Host]) -> bool:
    config = host.node.broker.config if host.node is not None else host.config()
    named = {host.net.names.node_at(address) for address, _ in config.controller_quorum_bootstrap_servers}
    return bool(config.controller_quorum_voters) or any(other.name in named for other in others if other is not host)


def _voter_sets(host: Host) -> Iterator[VoterSet]:
    """Yield the voter sets that may be in force, as far as a node knows: its newest, and the one before it until the
    newest is committed."""
    raft = host.raft
    if raft is not None:
        newest_at, _ = raft.history.entries[-1]
        entries = raft.history.entries[-2:] if newest_at >= raft.high_watermark else raft.history.entries[-1:]
        yield from (voters for _, voters in entries if voters.voters)


def lacking_for_quorum(operator: Operator, healthy: list[Host]) -> str:
    """The healthy nodes need a majority of each voter set that may be in force."""
    for host in operator.hosts:
        for voters in _voter_sets(host):
            if 2 * sum(_is_voter(candidate, voters) for candidate in healthy) <= len(voters.voters):
                return "a majority of the voters"
    return ""


def _is_voter(host: Host, voters: VoterSet) -> bool:
    """Return whether a set has this node, with its present disk, and not with an address that it has given up."""
    key = ReplicaKey(NodeId(host.plan.node_id), host.identity.directory_id)
    return any(
        votes(key, [voter.key]) and not any(endpoint.host in host.net.names.former for endpoint in voter.endpoints)
        for voter in voters.voters
    )


def lacking_for_partition(partition: PartitionImage, healthy: list[Host]) -> str:
    """A partition needs a healthy replica that may lead it, and enough healthy replicas for a write."""
    replicas = {host.plan.node_id for host in healthy}.intersection(partition.replicas)
    if replicas.isdisjoint({*partition.isr, *partition.elr}):
        return "an eligible replica"
    return "enough replicas" if len(replicas) < IN_SYNC_MIN else ""


def lacking_for_topic(image: Image, name: str, healthy: list[Host]) -> str:
    """A topic needs all its partitions. One that does not exist yet needs a registered broker for each replica."""
    topic = image.topics.get(name)
    if topic is None:
        return "enough registered brokers" if len(image.brokers) < REPLICAS_MAX else ""
    return next(filter(None, (lacking_for_partition(partition, healthy) for partition in topic.partitions)), "")
