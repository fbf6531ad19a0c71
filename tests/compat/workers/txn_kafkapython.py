"""Transactions with kafka-python, as a worker (see `transactors`)."""

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from worker import serve

TIMEOUT_S = 30


class Transactor:
    def __init__(self, servers):
        self.base = {"bootstrap_servers": servers.split(","), "reconnect_backoff_max_ms": 300}

    def start(self, name, timeout_ms):
        self.producer = KafkaProducer(transactional_id=name, transaction_timeout_ms=timeout_ms, **self.base)
        self.producer.init_transactions()

    def begin(self):
        self.producer.begin_transaction()

    def send(self, topic, records):
        for sent in [self.producer.send(topic, value.encode(), partition=partition) for partition, value in records]:
            sent.get(TIMEOUT_S)

    def offsets(self, offsets):
        positions = {TopicPartition(self.topic, index): OffsetAndMetadata(offset, "", -1) for index, offset in offsets}
        self.producer.send_offsets_to_transaction(positions, self.membership)

    def commit(self):
        self.producer.commit_transaction()

    def abort(self):
        self.producer.abort_transaction()

    def subscribe(self, group, topic, isolation, session_ms):
        self.topic = topic
        self.consumer = KafkaConsumer(
            topic,
            group_id=group,
            isolation_level=isolation,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            session_timeout_ms=session_ms,
            heartbeat_interval_ms=300,
            fetch_max_wait_ms=100,
            **self.base,
        )
        self.consumer.topics()  # Without metadata, it would join again at once.

    def poll(self, count):
        # A join that ends between two polls leaves kafka-python 3.0 without its assignment.
        found = self.consumer.poll(100 if self.consumer.assignment() else 2000, count)
        self.membership = self.consumer.group_metadata()
        return [
            [message.partition, message.offset, message.value.decode()] for some in found.values() for message in some
        ]

    def leave(self):
        self.consumer.close()


serve(Transactor)
