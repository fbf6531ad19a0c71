"""This module reports the progress of groups, which the verdicts on lag need (DescribeNodeState about `PROGRESS`).

The response is a JSON object with the node's time as `now`, and an entry for each group in `groups`. It shows what this
coordinator has seen, and does not wait for a commit. A later release may add fields.

Invariant: a group is left out if the client may not describe it, or if this node does not serve it now. The partitions
of a topic that the client may not describe are only counted.
"""

import json
from collections.abc import Callable
from functools import cache, partial
from typing import Final

from odradek.core.base.commit_progress import NO_PROGRESS
from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.coordinator.out import ShardOut
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.handlers.shard_calls import run_for_each_group
from odradek.core.features.groups.history import events
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.kernel.broker import Broker
from odradek.core.requests.gathering import GatheredPart
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import Now
from odradek.core.wire.node_state import PROGRESS_GROUPS_MAX, DescribeNodeStateRequest, DescribeNodeStateResponse

_CHANGES: Final = (events.REBALANCE, events.REPLACED)


def describe_progress(broker: Broker, call: Call[DescribeNodeStateRequest], now: Now, out: Out) -> None:
    """Respond with the progress of the first `PROGRESS_GROUPS_MAX` groups that the request names."""
    may_describe = partial(broker.authorizer.allows, call.session, Operation.DESCRIBE)
    may_describe_topic = cache(partial(may_describe, ResourceType.TOPIC))
    names = [name for name in call.body.groups[:PROGRESS_GROUPS_MAX] if may_describe(ResourceType.GROUP, name)]

    def run_on_shard(shard: Shard, name: str, ticket: GatheredPart, step: ShardOut) -> None:
        group = shard.groups.get(name) if shard.serving else None
        step.reply(ticket, "" if group is None else _entry(shard, group, may_describe_topic))

    def combine(_: Call[DescribeNodeStateRequest], entries: list[str]) -> DescribeNodeStateResponse:
        listed = ",".join(filter(None, entries))
        return DescribeNodeStateResponse(state=f'{{"now":{now.wall},"groups":[{listed}]}}'.encode())

    run_for_each_group(broker, call, names, combine, lambda **_: "", run_on_shard, now, out)


def _entry(shard: Shard, group: AnyGroup, may_describe_topic: Callable[[str], bool]) -> str:
    progress, committed = group.history.progress, shard.shown_offsets(group.id)
    topics = dict.fromkeys([*(topic for topic, _ in committed), *(group.topics() or ())])
    existing = shard.cluster.image.topics
    # A name that a member subscribes to may be any text, so it counts only if the topic exists.
    hidden = [topic for topic in topics if topic in existing and not may_describe_topic(topic)]
    partitions = [
        (*partition, value.offset, value.commit_timestamp, progress.partitions.get(partition, NO_PROGRESS))
        for partition, value in committed.items()
        if may_describe_topic(partition[0])
    ]
    entry = {
        "group": group.id,
        "partitions": partitions,
        "hidden_topics": len(hidden),
        "members": {member: origin for member, origin in progress.members.items() if member in group.members},
        "changes_at": [event.at for event in group.history if event.text in _CHANGES][-events.CHANGES_REPORTED :],
    }
    return json.dumps(entry, separators=(",", ":"))
