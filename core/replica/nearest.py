"""This module chooses the replica that a consumer should read from: one in the consumer's own rack (KIP-392).

Invariant: only a replica that is in the ISR and has the offset is chosen. A lagging replica would be chosen again and
again, and its readers would lag with it.
"""

from odradek.core.replica.leader import Leader
from odradek.core.types import NodeId, Offset


def nearest(leader: Leader, rack: str, offset: Offset) -> NodeId | None:
    """The most advanced follower in `rack`; None when the leader is in this rack too, or no replica is."""
    followers, brokers = leader.followers, leader.member.brokers
    own = brokers.get(leader.member.id)
    if followers is None or not rack or own is None or own.rack == rack:
        return None
    candidates = []
    for one in followers.by_node.values():
        broker = brokers.get(one.node)
        if broker is not None and broker.rack == rack and one.node in leader.isr and one.start <= offset <= one.end:
            candidates.append(one)
    return max(candidates, key=lambda one: (one.end, one.caught_up)).node if candidates else None
