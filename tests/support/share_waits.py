"""This module has share groups with a retry backoff or a delivery delay, for tests with a `Lab`."""

from odradek.core.wire import share_waits as wire
from tests.support.sharing import RELEASE, acquired, queue

BACKOFF = {"share_retry_backoff_ms": "1000"}
DELAY = {"share_delivery_delay_ms": "1000"}


def waits(client, index=0):
    topics = (wire.DescribeShareWaitsRequestTopic(name="t", partition_indexes=(index,)),)
    return client.request(wire.DescribeShareWaitsRequest(group_id="g", topics=topics)).topics[0].partitions[0]


def arriving_after(member, ms):
    """Return what a waiting fetch gets after exactly this time."""
    member.client.send(member.fetching(max_wait_ms=ms + 5000), 2)
    member.lab.sleep(ms - 1)
    assert not member.client.responses_waiting()
    member.lab.sleep(1)
    return acquired(member.client.take().responses[0].partitions[0])


def released(*sizes, **settings):
    """A queue whose first record was delivered once, and has just been released."""
    lab, client, member = queue(*sizes or (1,), **BACKOFF, **settings)
    member.take()
    assert member.ack((0, 0, RELEASE)) == 0
    return lab, client, member
