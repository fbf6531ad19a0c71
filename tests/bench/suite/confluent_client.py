"""`confluent_client.py SERVERS PROTOCOL` runs the commands of `clients.py` with confluent-kafka."""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic


class Commands:
    def __init__(self, servers: str, protocol: str) -> None:
        self.settings = {"bootstrap.servers": servers}
        self.protocol = protocol
        self.admin = AdminClient(self.settings)

    def create(self, topic: str, _: int) -> None:
        self.admin.create_topics([NewTopic(topic, 1, 1)])[topic].result()

    def delete(self, topic: str, _: int) -> None:
        self.admin.delete_topics([topic])[topic].result()

    def produce(self, topic: str, count: int) -> None:
        with Producer(self.settings) as producer:
            _send(producer, topic, count)

    def transact(self, topic: str, count: int) -> None:
        with Producer(self.settings | {"transactional.id": topic}) as producer:
            producer.init_transactions()
            producer.begin_transaction()
            _send(producer, topic, count)
            producer.commit_transaction()

    def subscribe(self, topic: str, _: int) -> None:
        """The library reads only committed records by default."""
        group = {"group.id": topic, "group.protocol": self.protocol, "auto.offset.reset": "earliest"}
        self.consumer = Consumer(self.settings | group)
        self.consumer.subscribe([topic])

    def next(self, *_: object) -> int:
        while (record := self.consumer.poll(0.1)) is None:
            pass
        if record.error():
            raise KafkaException(record.error())
        return record.offset()

    def commit(self, *_: object) -> None:
        self.consumer.commit(asynchronous=False)

    def end(self, topic: str, _: int) -> int:
        return self.consumer.get_watermark_offsets(TopicPartition(topic, 0))[1]

    def rewind(self, topic: str, _: int) -> None:
        self.seek(topic, OFFSET_BEGINNING)

    def seek(self, topic: str, offset: int) -> None:
        self.consumer.seek(TopicPartition(topic, 0, offset))

    def close(self, *_: object) -> None:
        self.consumer.close()


def _send(producer: Producer, topic: str, count: int) -> None:
    for _ in range(count):
        producer.produce(topic, b"order")
    producer.flush()


if __name__ == "__main__":
    commands = Commands(*sys.argv[1:])
    print(0, flush=True)
    for command, topic, number in map(str.split, sys.stdin):
        print(getattr(commands, command)(topic, int(number)) or 0, flush=True)
