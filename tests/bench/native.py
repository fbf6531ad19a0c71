"""This program writes records of 1 KiB to one partition and reads them again, with librdkafka but without its Python
binding.

It calls the C interface of the library that comes with confluent-kafka.
Invariant: as in `rdkafka_performance`, no Python runs for a record, and payloads are not copied into the queue. The end
of the log and the consumer's position prove that all records were moved.
"""

import json
import time
from ctypes import CDLL, Structure, c_char_p, c_int, c_int32, c_int64, c_size_t, c_void_p, create_string_buffer

from confluent_kafka import cimpl

from tests.bench import gauge, wire
from tests.bench.clients import client_parser, timed

AT_ONCE = 1000
RECORD_BYTES = 1024
AGE_S = 1.0
"""The pause before the reading.  Odradek checks records of this age before it sends them."""
WAIT_S_MAX = 60
PRODUCER, CONSUMER = 0, 1

rd = CDLL(cimpl.__file__)


class Handle(c_void_p):
    """ctypes does not turn a subclass into an `int`, which it would pass on with 32 bits."""


class Message(Structure):
    """`rd_kafka_message_t`."""

    _fields_ = (
        *(("err", c_int), ("rkt", c_void_p), ("partition", c_int32), ("payload", c_char_p), ("len", c_size_t)),
        *(("key", c_void_p), ("key_len", c_size_t), ("offset", c_int64), ("opaque", c_void_p)),
    )


class Position(Structure):
    """The beginning of `rd_kafka_topic_partition_t`."""

    _fields_ = (("topic", c_char_p), ("partition", c_int32), ("offset", c_int64))


for maker in ("conf_new", "new", "topic_new", "topic_partition_list_new", "topic_partition_list_add"):
    getattr(rd, f"rd_kafka_{maker}").restype = Handle


class Client:
    """A producer or a consumer of partition 0."""

    def __init__(self, kind: int, topic: str, settings: dict[str, str]) -> None:
        conf, error, room = rd.rd_kafka_conf_new(), create_string_buffer(512), c_size_t(512)
        for name, value in settings.items():
            if rd.rd_kafka_conf_set(conf, name.encode(), value.encode(), error, room):
                raise SystemExit(error.value.decode())
        self.handle = rd.rd_kafka_new(kind, conf, error, room)
        if not self.handle:
            raise SystemExit(error.value.decode())
        self.name = topic.encode()
        self.topic = rd.rd_kafka_topic_new(self.handle, self.name, None)

    def write(self, records: int) -> None:
        """Returns when all are answered."""
        messages = (Message * AT_ONCE)(*[Message(payload=bytes(RECORD_BYTES), len=RECORD_BYTES)] * AT_ONCE)
        end = time.monotonic() + WAIT_S_MAX
        while records and time.monotonic() < end:
            queued = rd.rd_kafka_produce_batch(self.topic, 0, 0, messages, min(records, AT_ONCE))
            records -= queued
            if records and queued < AT_ONCE:
                time.sleep(0.005)
        if records or rd.rd_kafka_flush(self.handle, WAIT_S_MAX * 1000):
            raise SystemExit(f"the records were not written within {WAIT_S_MAX} s")

    def read(self, upto: int) -> int:
        """Read at least to this offset; returns the position.  The callback is a C function without an effect."""
        positions = rd.rd_kafka_topic_partition_list_new(1)
        position = Position.from_address(rd.rd_kafka_topic_partition_list_add(positions, self.name, 0).value)
        end = time.monotonic() + WAIT_S_MAX
        while position.offset < upto:
            if time.monotonic() > end:
                raise SystemExit(f"the consumer is at {position.offset} of {upto} after {WAIT_S_MAX} s")
            rd.rd_kafka_consume_callback(self.topic, 0, 100, rd.rd_kafka_message_errstr, None)
            rd.rd_kafka_position(self.handle, positions)
        return int(position.offset)


def main() -> None:
    parser = client_parser(__doc__)
    parser.add_argument("--megabytes", type=int, required=True)
    options = parser.parse_args()
    host, _, port = options.bootstrap.rpartition(":")
    records = options.megabytes * gauge.MB // RECORD_BYTES
    common = {"bootstrap.servers": options.bootstrap}

    producer = Client(PRODUCER, options.topic, common | {"acks": "all"})
    producer.write(1)  # The time to connect does not count.
    figures = timed("produce", options, records * RECORD_BYTES, lambda: producer.write(records))
    end = wire.log_end((host, int(port)), options.topic, 1)
    if end != records + 1:
        raise SystemExit(f"{records + 1} records were sent, the log holds {end}")

    time.sleep(AGE_S)
    consumer = Client(CONSUMER, options.topic, common | {"auto.offset.reset": "error", "fetch.queue.backoff.ms": "2"})
    rd.rd_kafka_consume_start(consumer.topic, 0, c_int64(0))
    left = end - consumer.read(1)
    print(json.dumps(figures | timed("consume", options, left * RECORD_BYTES, lambda: consumer.read(end))))


if __name__ == "__main__":
    main()
