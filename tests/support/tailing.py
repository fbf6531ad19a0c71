"""Consumers that keep up with the ends of their partitions in a `Lab`, and transactions that hold them back."""

from itertools import groupby

from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.records.batch import parse
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic


def transact(lab, leader, commits=False):
    """End the open transaction of the partition, or begin one."""
    if leader.log.producers.txns.open:
        marker = marker_batch(TxnMarker(7, 0, commits, 0), 0)
        lab.act(lambda now, out: leader.log.append(memoryview(marker), parse(marker), leader.epoch, now, out))
    else:
        lab.act(lambda now, out: leader.write([(b"k", b"v")], now, out, (7, 0)))


def next_offset(data):
    """Return the offset after the last batch in a partition of a fetch response."""
    records = memoryview(data.records)
    while (size := 12 + int.from_bytes(records[8:12], "big")) < len(records):
        records = records[size:]
    header = parse(records)
    return header.base_offset + header.last_offset_delta + 1


class SteadyConsumer:
    """A consumer of whole topics. Without a session, each fetch begins one partition later, as in librdkafka."""

    def __init__(self, client, topics, version, has_session, reverses=False, **settings):
        self.client = client
        self.version = version
        self.reverses = reverses
        """Whether each fetch reverses the order instead, which stands for the clients that shuffle it."""
        self.settings = {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 << 20} | settings
        self.topics = {key: topic for topic in topics for key in (topic.name, topic.id)}
        self.offsets = {(topic, index): 0 for topic in topics for index in range(len(topic.leaders))}
        self.session = (0, 0 if has_session else -1)
        self.named = list(self.offsets)
        """The partitions that the next fetch names."""

    def send(self):
        topics = [
            FetchTopic(topic=topic.name, topic_id=topic.id, partitions=[self._position(key) for key in keys])
            for topic, keys in groupby(self.named, lambda key: key[0])
        ]
        session_id, epoch = self.session
        request = FetchRequest(topics=topics, session_id=session_id, session_epoch=epoch, **self.settings)
        self.client.send(request, self.version)

    def _position(self, key):
        return FetchPartition(partition=key[1], fetch_offset=self.offsets[key], partition_max_bytes=1 << 20)

    def take(self):
        """Take the response, and return the number of partitions that had records."""
        response = self.client.take()
        moved = {
            (self.topics[topic.topic or topic.topic_id], data.partition_index): next_offset(data)
            for topic in response.responses
            for data in topic.partitions
            if data.records
        }
        self.offsets |= moved
        if response.session_id:
            self.session = (response.session_id, self.session[1] + 1)
            self.named = list(moved)
        elif self.reverses:
            self.named.reverse()
        else:
            self.named = self.named[1:] + self.named[:1]
        return len(moved)
