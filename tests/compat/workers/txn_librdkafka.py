"""Transactions with confluent-kafka, as a worker (see `transactors`)."""

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from worker import membership, serve

TIMEOUT_S = 30


class Transactor:
    def __init__(self, servers):
        self.base = {"bootstrap.servers": servers, "reconnect.backoff.max.ms": 300, "log_level": 2}

    def start(self, name, timeout_ms):
        self.producer = Producer(self.base | {"transactional.id": name, "transaction.timeout.ms": timeout_ms})
        self.producer.list_topics(timeout=TIMEOUT_S)
        self.producer.init_transactions(TIMEOUT_S)

    def begin(self):
        self.producer.begin_transaction()

    def send(self, topic, records):
        errors = []
        for partition, value in records:
            self.producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert self.producer.flush(TIMEOUT_S) == 0, "not delivered in time"
        for error in filter(None, errors):
            raise KafkaException(error)

    def offsets(self, offsets):
        positions = [TopicPartition(self.topic, partition, offset) for partition, offset in offsets]
        self.producer.send_offsets_to_transaction(positions, self.membership, TIMEOUT_S)

    def commit(self):
        self.producer.commit_transaction(TIMEOUT_S)

    def abort(self):
        self.producer.abort_transaction(TIMEOUT_S)

    def subscribe(self, group, topic, isolation, session_ms):
        settings = {"group.id": group, "isolation.level": isolation, "enable.auto.commit": False}
        timing = membership(session_ms, 300) | {"fetch.wait.max.ms": 100}
        self.topic, self.consumer = topic, Consumer(self.base | settings | timing | {"auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])

    def poll(self, count):
        found = [message for message in self.consumer.consume(count, 0.1) if not message.error()]
        self.membership = self.consumer.consumer_group_metadata()
        return [[message.partition(), message.offset(), message.value().decode()] for message in found]

    def leave(self):
        self.consumer.close()


serve(Transactor)
