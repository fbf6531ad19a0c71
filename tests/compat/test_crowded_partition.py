"""Several librdkafka producers pipeline single records to the same partitions, so that their requests share appends."""

import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Broker

RECORDS = 1500
HABITS = ({"acks": "all"}, {"acks": "all"}, {"acks": 1}, {"enable.idempotence": True})


@pytest.mark.parametrize("durability", ["sync", "replicated"])
def test_each_record_is_where_its_acknowledgement_says(durability):
    with Broker() as broker:
        common = {"bootstrap.servers": broker.bootstrap_servers}
        admin = AdminClient(common)
        topic = NewTopic("t", 2, config={"segment.bytes": "20000", "durability": durability})
        admin.create_topics([topic])["t"].result(60)
        producers = [Producer(common | {"batch.num.messages": 1} | habit) for habit in HABITS]
        acked, read = [], []

        for number in range(RECORDS):
            for name, producer in enumerate(producers):
                producer.produce("t", f"{name}-{number}", None, number % 2, lambda _, record: acked.append(record))
        assert [producer.flush(60) for producer in producers] == [0] * len(HABITS)

        consumer = Consumer(common | {"group.id": "g", "check.crcs": True, "enable.auto.commit": False})
        consumer.assign([TopicPartition("t", index, 0) for index in (0, 1)])
        end = time.monotonic() + 60
        while len(read) < len(acked) and time.monotonic() < end:
            read += consumer.consume(1000, 0.2)
        consumer.close()

    told, found = (
        {(message.partition(), message.offset(), message.value()) for message in records} for records in (acked, read)
    )
    assert len(told) == RECORDS * len(HABITS)
    assert found == told
