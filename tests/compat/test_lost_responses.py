"""Real clients recover when the broker refuses a batch that has the sequence number of an aborted one."""

import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from odradek.core.wire.transactions import WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.txns import describe_producers
from tests.compat.conftest import each_library
from tests.compat.harness import ClientFailed
from tests.compat.transactors import COMMITTED, END, FEW_SHARDS, TRANSACTORS, create_topics, read_until, write_plain
from tests.support.proxied import broker_behind

TOPIC = "payments"
GIVEN_UP = "given up"
TIMEOUT_S = 60


class LossyRelay:
    """A TCP relay that loses the response to the first request that contains `GIVEN_UP`, and breaks its connection."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.on_loss: Callable[[], None] = lambda: None
        """Runs after the broker has responded, and before the client notices anything."""
        self.has_reconnected = threading.Event()
        """Set by the first connection after the loss, which shows that the client has noticed it."""
        self._has_lost = False
        self._losing_client: socket.socket | None = None

    def serve(self, broker_port: int) -> None:
        with suppress(OSError), ExitStack() as sockets:
            while True:
                client = sockets.enter_context(self.listener.accept()[0])
                if self._has_lost:
                    self.has_reconnected.set()
                broker = sockets.enter_context(socket.create_connection(("127.0.0.1", broker_port)))
                for source, target in ((client, broker), (broker, client)):
                    threading.Thread(target=self._copy, args=(source, target), daemon=True).start()

    def close(self) -> None:
        with suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 20):
                if target is self._losing_client:
                    self.on_loss()
                    self._has_lost = True
                    break
                if self._losing_client is None and GIVEN_UP.encode() in data:
                    self._losing_client = source
                target.sendall(data)
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def relay():
    relay = LossyRelay()
    with broker_behind(relay.address, FEW_SHARDS) as broker:
        threading.Thread(target=relay.serve, args=(broker.port,), daemon=True).start()
        try:
            create_topics(relay.address, [TOPIC], 1)
            yield relay
        finally:
            relay.close()


def committed_values(servers: str, start_worker) -> list[str]:
    write_plain(servers, TOPIC, [(0, END)])
    reader = start_worker(TRANSACTORS["librdkafka"], servers)
    reader.subscribe(group="reader", topic=TOPIC, isolation=COMMITTED, session_ms=60_000)
    return [value for _, _, value in read_until(reader, END)[:-1]]


@pytest.mark.parametrize("values", [["paid"], ["paid", "shipped"]], ids=len)
def test_librdkafka_repeats_the_transaction_in_which_it_has_reused_a_sequence_number(relay, start_worker, values):
    # The long pause keeps the batch waiting for its retry until the abort discards it.
    pause = {"retry.backoff.ms": 5_000, "retry.backoff.max.ms": 5_000, "linger.ms": 100, "log_level": 0}
    producer = Producer({"bootstrap.servers": relay.address, "transactional.id": TOPIC} | pause)
    producer.list_topics(TOPIC, TIMEOUT_S)
    producer.init_transactions(TIMEOUT_S)

    def transact() -> None:
        producer.begin_transaction()
        for value in values:
            producer.produce(TOPIC, value)
        producer.commit_transaction(TIMEOUT_S)

    producer.begin_transaction()
    producer.produce(TOPIC, GIVEN_UP)
    assert relay.has_reconnected.wait(TIMEOUT_S)
    producer.flush(0.2)
    producer.abort_transaction(TIMEOUT_S)

    with pytest.raises(KafkaException) as failure:
        transact()
    (error,) = failure.value.args
    assert (error.code(), error.txn_requires_abort()) == (KafkaError.UNKNOWN_PRODUCER_ID, True)
    producer.abort_transaction(TIMEOUT_S)
    transact()
    assert committed_values(relay.address, start_worker) == values


def abort_in_partition(servers: str) -> None:
    """Abort the open transaction in the partition alone, as `kafka-transactions abort` does. Its epoch stays."""
    with Client(servers) as client:
        partition = TopicPartition(TOPIC, 0)
        (producer,) = describe_producers(client, [partition])
        marker = WritableTxnMarker(
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            transaction_result=False,
            topics=(WritableTxnMarkerTopic(name=TOPIC, partition_indexes=(0,)),),
        )
        client.node(client.leader(partition)).ask(WriteTxnMarkersRequest(markers=(marker,)))


@each_library(["librdkafka", "java", "franz-go"])
def test_a_client_aborts_and_goes_on_when_its_retry_follows_an_abort_marker(relay, start_worker, library):
    """Java and franz-go reuse no sequence number, so they meet the refusal only in this way."""
    relay.on_loss = lambda: abort_in_partition(relay.address)
    application = start_worker(TRANSACTORS[library], relay.address)
    application.start(name=TOPIC, timeout_ms=120_000)

    application.begin()
    with pytest.raises(ClientFailed, match=r"(?i)abortable|unknown_producer_id"):
        application.send(topic=TOPIC, records=[[0, GIVEN_UP]])
    application.abort()

    application.begin()
    application.send(topic=TOPIC, records=[[0, "paid"]])
    application.commit()
    assert committed_values(relay.address, start_worker) == ["paid"]
