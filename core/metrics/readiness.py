"""This module decides whether a node is ready to serve, and gives the reason if it is not.

After a start, a node is ready only when it has caught up (`cluster/catch_up.py`), because a rolling restart then goes
on to stop the next node.

A broker that has lost the quorum stays ready: it still serves the partitions that it leads, and a load balancer must
not remove all brokers because the controllers are down. That ends if it learns that it was fenced or replaced.
"""

from odradek.core.config.node import BROKER_ROLE
from odradek.core.kernel.lifecycle import Stage
from odradek.core.metrics.metric import ObservedNode
from odradek.core.raft.following import needs_to_join
from odradek.core.types import NodeId


def why_not_ready(node: ObservedNode) -> str:
    """Return a one-line reason why the node is not ready to serve, or "" if it is ready."""
    broker, stage = node.broker, node.stage
    if stage not in (Stage.JOINING, Stage.SERVING):
        return str(stage.value)
    if stage is Stage.SERVING and BROKER_ROLE in broker.config.process_roles:
        own = broker.metadata.image.brokers.get(NodeId(broker.config.node_id))
        if own is None or own.fenced:
            return "the controller has fenced this broker"
        if broker.watchdog.is_superseded:
            return "this broker is fenced or replaced, and cannot follow the metadata"
    elif not broker.metadata.has_quorum_leader:
        return "no controller leads the cluster"
    elif stage is Stage.JOINING:
        return "registering with the controller"
    if broker.metadata.raft is not None and needs_to_join(broker.metadata.raft):
        return "this controller is not a voter yet"
    return node.life.catch_up.why_not_done(broker.metadata.image)
