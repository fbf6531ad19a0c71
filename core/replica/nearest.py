"""This module chooses the replica that a consumer should read from: one in the consumer's own rack (KIP-392).

Invariant: only a replica that is in the ISR and has the offset is chosen. A lagging replica would be chosen again and
again, and its readers would lag with it.
"""

from odradek.core.replica.leader import Leader
from odradek.core.types import NodeId, Offset


def nearest(leader: Leader, rack: str, offset: Offset) -> NodeId | None:
    """The most advanced follower in `rack`; None when the leader is in this rack too, or no replica is."""
    followers, brokers = leader.followers, leader.context.brokers
    own = brokers.get(leader.context.id)
    if followers is None or not rack or own is None or own.rack == rack:
        return None
    candidates = []
    for follower in followers.by_node.values():
        broker = brokers.get(follower.node)
        if (
            broker is not None
            and broker.rack == rack
            and follower.node in leader.isr
            and follower.start <= offset <= follower.end
        ):
            candidates.append(follower)
    return max(candidates, key=lambda follower: (follower.end, follower.caught_up_at)).node if candidates else None
