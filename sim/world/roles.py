"""This module finds the node that has a role at this moment, so that a fault can aim at the role and not at a name.

It only reads. It relies on the newest metadata that any running node has applied.
"""

from collections.abc import Collection
from typing import Final

from odradek.sim.world.host import AMONG_NODES, Host

LEADER: Final = "leader"
SUCCESSOR: Final = "successor"
"""The in-sync replica that the controller would elect if the leader failed."""
COORDINATOR: Final = "coordinator"
"""The leader of a partition of an internal topic, such as `__consumer_offsets`."""
CONTROLLER: Final = "controller"
ROLES: Final = (LEADER, SUCCESSOR, COORDINATOR, CONTROLLER)


def host_with_role(hosts: Collection[Host], role: str, partition_number: int) -> Host | None:
    """Return the host that has this role, or None if none has it now. `partition_number` may be any number: it counts
    round through the partitions of all topics, or for a coordinator through those of the internal topics."""
    running = [(host, host.node.broker.metadata) for host in hosts if host.node and host.node.stage in AMONG_NODES]
    running.sort(key=lambda pair: -pair[1].applied)
    if role == CONTROLLER:
        return next((host for host, metadata in running if metadata.controller is not None), None)
    if not running:
        return None
    _, newest = running[0]
    partitions = [
        partition
        for topic, _, partition in newest.image.partitions()
        if topic.name.startswith("__") == (role == COORDINATOR)
    ]
    if not partitions:
        return None
    partition = partitions[partition_number % len(partitions)]
    node_ids = [partition.leader]
    if role == SUCCESSOR:
        node_ids = [node for node in partition.replicas if node in partition.isr and node != partition.leader]
    return next((host for host in hosts if host.plan.node_id in node_ids[:1]), None)
