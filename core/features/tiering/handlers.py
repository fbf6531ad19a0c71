"""This module handles AlterTiers and DescribeTiers.

With AlterTiers, leaders propose to the controller which parts of their logs are in the object store; the rules are in
`controller.py`.  With DescribeTiers, tools read that state.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.features.tiering import controller as tiers
from odradek.core.kernel.broker import Broker
from odradek.core.requests.decisions import respond
from odradek.core.requests.splicing import ListedResponse, reply_listed
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import Now, TopicPartition
from odradek.core.wire.tiers import (
    AlterTiersRequest,
    DescribedTier,
    DescribedTieredTopic,
    DescribeTiersRequest,
    DescribeTiersResponse,
)

ENTRY_WORK: Final = 3


def alter(broker: Broker, call: Call[AlterTiersRequest], now: Now, out: Out) -> None:
    """Handle an AlterTiers request (key 20010)."""
    rule = partial(tiers.alter, broker.metadata.log.end)
    respond(broker, call, lambda controller: controller.decide(rule, call.body), now, out)


def describe(broker: Broker, call: Call[DescribeTiersRequest], now: Now, out: Out) -> None:
    """Handle a DescribeTiers request (key 20011).  Topics that the client may not describe are left out."""
    image = broker.metadata.image
    names = sorted(image.topics) if image.tiers else []
    listed = ListedResponse(
        "topics", names.copy, partial(_topic, broker, call), lambda topics: DescribeTiersResponse(topics=topics)
    )
    broker.scheduler.begin(now)
    reply_listed(broker, call, listed, ENTRY_WORK * (image.partition_count if names else 0), out)


def _topic(broker: Broker, call: Call, name: str, out: Out) -> tuple[DescribedTieredTopic | None, int]:
    image = broker.metadata.image
    topic = image.topics.get(name)
    if topic is None or not broker.authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, name):
        return None, ENTRY_WORK
    partitions = tuple(
        DescribedTier(partition_index=index, start=tier.start, end=tier.end, size=tier.size, segments=tier.segments)
        for index in range(len(topic.partitions))
        if (tier := image.tiers.get(TopicPartition(topic.topic_id, index))) is not None
    )
    described = DescribedTieredTopic(name=name, partitions=partitions) if partitions else None
    return described, ENTRY_WORK * len(topic.partitions)
