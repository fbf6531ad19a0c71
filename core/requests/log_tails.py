"""This module reports which offsets at the end of a log may hold no record for a consumer (DescribeNodeState about
`TAILS`). A lag monitor without Read permission needs that to distinguish a consumer that hangs from one that has only
transaction markers left.

The response is a JSON object. `partitions` lists the topic, the index, `markers_from` and the last stable offset of
each partition that this node leads.

Invariant: no file is read, and partitions are left out once `WORK_MAX` is spent.
"""

import json
from typing import Final

from odradek.core.connections.session import Session
from odradek.core.kernel.broker import Broker
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import Now, Offset
from odradek.core.wire.node_state import DescribeNodeStateRequest

WORK_MAX: Final = 20_000
"""The limit for one request, in which each partition and each aborted transaction counts as one. It also limits the
number of topics."""

LOOKBACK: Final = 10_000
"""An aborted transaction is ignored if its marker is more than so many offsets before the last stable offset."""


def tails(broker: Broker, sender: Session, request: DescribeNodeStateRequest, now: Now) -> bytes:
    """Return the tails of the logs of the requested topics that the sender may describe."""
    listed = []
    work = 0
    for name in dict.fromkeys((request.topics or ())[:WORK_MAX]):
        topic = broker.topics.get(name)
        if topic is None or not broker.authorizer.allows(sender, Operation.DESCRIBE, ResourceType.TOPIC, name):
            continue
        for index, leader in enumerate(topic.leaders):
            if leader is None or leader.failure is not None or leader.log.rebuild is not None or work > WORK_MAX:
                continue
            producers, stable = leader.log.producers, leader.log.last_stable_offset(leader.high_watermark)
            aborted = producers.txns.aborted(stable - LOOKBACK, stable)
            # At least one counts, because a marker stays in the log after its producer id has expired.
            commit_markers = max(1, len(producers.by_id)) if producers.txns.ended else 0
            listed.append((name, index, markers_from(stable, aborted, commit_markers), stable))
            work += 1 + len(aborted)
    return json.dumps({"partitions": listed}, separators=(",", ":")).encode()


def markers_from(stable: Offset, aborted: list[Aborted], commit_markers: int) -> Offset:
    """Return the lowest offset from which there may be only markers and aborted records before the offset `stable`.

    The log has no index of its commit markers. But two commit markers of one producer have a committed record between
    them, so these offsets hold at most one for each producer. `commit_markers` is that upper bound. `aborted` is sorted
    by the offsets of the abort markers.
    """
    first = stable
    for transaction in reversed(aborted):
        between = max(0, first - transaction.marker - 1)
        if between > commit_markers:
            break
        commit_markers -= between
        first = min(first, transaction.first)
    return first - commit_markers
