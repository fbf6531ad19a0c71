"""Producing: order, retries without duplicates, batches that are too large."""

from random import Random

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import parse
from odradek.core.records.read import Record, records
from odradek.core.wire.produce import PartitionProduceResponse, ProduceResponse, TopicProduceResponse
from odradek.core.wire.producers import InitProducerIdResponse
from odradek.io.client import Partition, Topic, TopicPartition, retries
from odradek.io.client.errors import ClientError, ServerError, Unreachable
from odradek.io.client.producer import BATCH_BYTES, Producer, murmur2, partition_of_key
from odradek.io.client.retries import Backoff, Deadline
from tests.support.patches import patch_for_own_threads


class OneBroker:
    """A client with one broker that keeps what it is sent; `faults` are taken one for each request."""

    patience_s = 5.0
    deadline = Deadline()
    identities = 41

    def __init__(self, *faults, partitions=1, largest=1 << 40):
        self.faults = list(faults)
        self.largest = largest
        self.partitions = partitions
        self.batches = []
        self.kept = []
        self.requests = []
        self.in_flight = []
        """For each request, how many were in flight when it had been sent."""
        self.responses = 0
        self.sequences = {}
        """The next sequence number of each partition. As in Kafka, an unknown producer may begin anywhere."""

    def topic(self, name, create=False):
        rows = tuple(Partition(n, 1, (1,), (1,), 0) for n in range(self.partitions))
        return Topic(name, b"i" * 16, False, rows, 0)

    def by_leader(self, places):
        return {1: list(places)}

    def node(self, number):
        return self

    def any(self):
        return self

    def id_of(self, topic):
        return b"i" * 16

    def forget(self):
        pass

    def close(self):
        pass

    def retry(self, act):
        return act()

    def backoff(self):
        return Backoff(self.patience_s)

    def ask(self, request):
        if self.identities is None:
            return InitProducerIdResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
        self.identities += 1
        self.batches.clear()
        self.sequences.clear()
        return InitProducerIdResponse(producer_id=self.identities, producer_epoch=3)

    def send(self, request, highest, timeout_s):
        self.requests.append(request)
        self.in_flight.append(len(self.requests) - self.responses)
        return request

    def receive(self, request):
        self.responses += 1
        rows = tuple(self._judged(row) for row in request.topic_data[0].partition_data)
        fault = self.faults.pop(0) if self.faults else None
        if fault == "lost":
            raise Unreachable("the answer was lost")
        return ProduceResponse(responses=(TopicProduceResponse(topic_id=b"i" * 16, partition_responses=rows),))

    def _judged(self, row):
        header = parse(row.records)
        fault = self.faults[0] if self.faults else None
        if isinstance(fault, ErrorCode):
            return PartitionProduceResponse(index=row.index, error_code=fault)
        if len(row.records) > self.largest:
            return PartitionProduceResponse(index=row.index, error_code=ErrorCode.MESSAGE_TOO_LARGE)
        if header.base_sequence >= 0 and header.base_sequence in self.batches[-5:] and self.partitions == 1:
            return PartitionProduceResponse(index=row.index, error_code=ErrorCode.DUPLICATE_SEQUENCE_NUMBER)
        if header.base_sequence >= 0 and header.base_sequence != self.sequences.get(row.index, header.base_sequence):
            return PartitionProduceResponse(index=row.index, error_code=ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        self.sequences[row.index] = header.base_sequence + header.count
        self.batches.append(header.base_sequence)
        base = len(self.kept)
        self.kept += [record.value for record in records(row.records)]
        return PartitionProduceResponse(index=row.index, base_offset=base)


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    patch_for_own_threads(monkeypatch, retries, "sleep", lambda seconds: None)


def produced(broker, values, **more):
    told = []
    producer = Producer(broker, told=told.append, **more)
    for value in values:
        producer.put("t", None, Record(0, 1, None, value))
    producer.flush()
    return told


def test_records_arrive_in_order_and_their_offsets_are_told():
    broker = OneBroker()

    told = produced(broker, [b"a", b"b", b"c"])

    assert broker.kept == [b"a", b"b", b"c"]
    assert [(d.place, d.base_offset, len(d.records)) for d in told] == [(TopicPartition("t", 0), 0, 3)]


@pytest.mark.parametrize("acks", [1, -1])
def test_a_batch_whose_answer_was_lost_is_sent_again_and_not_doubled(acks):
    broker = OneBroker("lost")

    produced(broker, [b"a", b"b"], acks=acks)

    assert broker.kept == [b"a", b"b"]
    assert len(broker.requests) == 2


def test_without_a_producer_id_a_lost_answer_may_double():
    broker = OneBroker("lost")

    produced(broker, [b"a"], idempotent=False)

    assert broker.kept == [b"a", b"a"]


def test_if_the_broker_gives_no_producer_id_a_batch_that_may_be_written_is_not_sent_again():
    broker = OneBroker(ErrorCode.NOT_LEADER_OR_FOLLOWER, "lost")
    broker.identities = None

    with pytest.raises(ClientError, match="1 records may or may not have been written to t-0"):
        produced(broker, [b"a"], acks=1)

    assert broker.kept == [b"a"]


def test_with_acks_1_a_new_leader_that_lacks_earlier_batches_gets_a_new_producer_id():
    broker = OneBroker(None, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
    values = [bytes([n]) * BATCH_BYTES for n in range(3)]

    produced(broker, values, acks=1)

    headers = [parse(request.topic_data[0].partition_data[0].records) for request in broker.requests]
    assert [(header.producer_id, header.base_sequence) for header in headers] == [
        (42, 0),
        (42, 1),
        (42, 2),
        (43, 0),
        (43, 1),
    ]
    assert broker.kept == values


@pytest.fixture
def small_batches(monkeypatch):
    """Values of which two fill a batch, and sixteen make the producer send."""
    monkeypatch.setattr("odradek.io.client.producer.BATCH_BYTES", 100)
    monkeypatch.setattr("odradek.io.client.producer.PENDING_BYTES_MAX", 640)
    return [b"%04d" % number for number in range(100)]


def test_five_requests_stay_in_flight_once_the_broker_knows_the_producer(small_batches):
    broker = OneBroker()

    told = produced(broker, small_batches)

    assert broker.kept == small_batches
    assert broker.in_flight == [1, 1, 2, 3, 4] + [5] * 45
    assert [delivery.base_offset for delivery in told] == list(range(0, 100, 2))


@pytest.mark.parametrize("acks", [1, -1])
@pytest.mark.parametrize("idempotent", [True, False])
def test_without_a_producer_id_one_request_is_in_flight(small_batches, acks, idempotent):
    broker = OneBroker(None, None, ErrorCode.NOT_ENOUGH_REPLICAS)
    broker.identities = None

    produced(broker, small_batches, acks=acks, idempotent=idempotent)

    assert broker.kept == small_batches
    assert set(broker.in_flight) == {1}


def test_pipelined_records_are_written_once_and_in_order_whatever_fails(small_batches):
    faults = [None] * 9 + ["lost", ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.REQUEST_TIMED_OUT]
    for seed in range(100):
        chance = Random(seed)
        broker = OneBroker(*chance.choices(faults, k=60), largest=chance.choice([80, 1000]))
        told = produced(broker, small_batches, acks=chance.choice([1, -1]))
        assert broker.kept == small_batches, seed
        assert [record.value for delivery in told for record in delivery.records] == small_batches, seed


def test_a_rejected_batch_is_the_error_and_no_later_one_is_written(small_batches):
    broker = OneBroker(None, None, None, ErrorCode.INVALID_RECORD)

    with pytest.raises(ServerError, match="INVALID_RECORD"):
        produced(broker, small_batches)

    assert broker.kept == small_batches[:6]
    assert broker.responses == len(broker.requests)


def test_after_a_flush_a_rejected_batch_is_not_overtaken_at_a_broker_that_has_forgotten_the_producer(small_batches):
    broker = OneBroker(None, ErrorCode.NOT_ENOUGH_REPLICAS)
    producer = Producer(broker, told=lambda delivery: None)
    for values in (small_batches[:2], small_batches[2:]):
        broker.sequences.clear()
        producer.put_values("t", 0, values, 1, ())
        producer.flush()

    assert broker.kept == small_batches


def test_a_flush_after_an_error_does_not_repeat_what_other_partitions_accepted():
    broker = OneBroker(partitions=2, largest=200)
    producer = Producer(broker, idempotent=False, told=lambda delivery: None)
    producer.put("t", 0, Record(0, 1, None, b"x" * 1000))
    producer.put("t", 1, Record(0, 1, None, b"small"))

    for _ in range(2):
        with pytest.raises(ServerError, match="MESSAGE_TOO_LARGE"):
            producer.flush()

    assert broker.kept == [b"small"]


def test_an_error_that_passes_is_tried_again():
    broker = OneBroker(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    produced(broker, [b"a"])

    assert broker.kept == [b"a"]


def test_an_error_that_does_not_pass_is_raised_with_its_partition():
    with pytest.raises(ServerError, match=r"write to t-0: this user lacks a right.*TOPIC_AUTHORIZATION_FAILED"):
        produced(OneBroker(ErrorCode.TOPIC_AUTHORIZATION_FAILED), [b"a"])


def test_a_batch_that_is_too_large_is_split_until_it_fits():
    broker = OneBroker(largest=200)
    values = [b"%020d" % n for n in range(20)]

    produced(broker, values)

    assert broker.kept == values
    assert broker.batches == sorted(broker.batches)


def test_a_single_record_that_is_too_large_is_an_error_that_says_what_to_do():
    with pytest.raises(ServerError, match=r"max\.message\.bytes"):
        produced(OneBroker(largest=200), [b"x" * 1000])


def test_sequences_go_on_from_batch_to_batch():
    broker = OneBroker()

    produced(broker, [b"x" * (BATCH_BYTES // 2 - 100)] * 5)

    assert broker.batches == [0, 2, 4]
    assert {parse(r.topic_data[0].partition_data[0].records).producer_id for r in broker.requests} == {42}


def test_equal_keys_go_to_the_partition_kafka_picks():
    broker = OneBroker(partitions=7)
    told = []
    producer = Producer(broker, told=told.append)
    for n in range(20):
        producer.put("t", None, Record(0, 1, b"key%d" % n, b""))
    producer.flush()

    for delivery in told:
        for record in delivery.records:
            assert delivery.place.partition == (murmur2(record.key) & 0x7FFFFFFF) % 7


def test_without_acks_nothing_is_waited_for():
    broker = OneBroker()

    told = produced(broker, [b"a"], acks=0)

    assert [delivery.base_offset for delivery in told] == [-1]
    assert broker.kept == []  # no response was requested
    assert parse(broker.requests[0].topic_data[0].partition_data[0].records).producer_id == -1


@pytest.mark.parametrize("partitions", [1, 3])
def test_many_values_with_keys_keep_their_order_in_the_partition_of_each_key(partitions):
    keys = [None if number % 4 == 0 else b"k%d" % (number % 7) for number in range(50)]
    deliveries = []
    producer = Producer(OneBroker(partitions=partitions), told=deliveries.append)
    producer.put_values("t", None, [bytes([number]) for number in range(50)], 9, (), keys)
    producer.flush()

    assert sum(len(delivery.records) for delivery in deliveries) == 50
    for place, written, *_ in deliveries:
        assert [record.value for record in written] == sorted(record.value for record in written)
        assert all(record.key == keys[record.value[0]] for record in written)
        assert {partition_of_key(record.key, partitions) for record in written if record.key} <= {place.partition}


@pytest.mark.parametrize("partition", [None, 1])
def test_many_values_at_once_become_the_batches_that_single_records_become(partition):
    values = [bytes(size) for size in (0, 5, BATCH_BYTES // 3, BATCH_BYTES * 2, 7) * 6]
    headers, found = ((b"h", b"v"),), []
    for at_once in (False, True):
        deliveries = []
        producer = Producer(OneBroker(partitions=1 + (partition or 0)), told=deliveries.append)
        if at_once:
            producer.put_values("t", partition, values, 9, headers)
        for value in () if at_once else values:
            producer.put("t", partition, Record(0, 9, None, value, headers))
        producer.flush()
        found.append(deliveries)

    assert found[0] == found[1]
    assert [record.value for delivery in found[1] for record in delivery.records] == values
