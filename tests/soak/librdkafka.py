"""This module is the soak driver for confluent-kafka, and so for librdkafka.

Invariant: no call waits longer than its bound, except where librdkafka itself has one.
"""

import struct
import time
from collections.abc import Callable, Sequence
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_STORED,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from tests.soak.drivers import BEGINNING, NO_GENERATION, STORED, Rebalance, Record, Settings, Told, Unknown, error_name
from tests.soak.scribe import Key

GROUP_METADATA = b"CGMDv2:"
STARTS = {BEGINNING: OFFSET_BEGINNING, STORED: OFFSET_STORED}
MOVED = (
    KafkaError._DESTROY_BROKER,
    KafkaError._UNKNOWN_PARTITION,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.OFFSET_NOT_AVAILABLE,
)
"""Errors of a question that another node can answer, or the same one a little later."""


class Librdkafka:
    def __init__(self, settings: Settings) -> None:
        self.request_s = settings.request_s
        everyone = {
            "bootstrap.servers": settings.bootstrap,
            "socket.timeout.ms": int(settings.request_s * 1000),
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 500,
            "log_level": 0,
            "error_cb": lambda _: None,
            **settings.security,
        }
        self.producer = Producer(
            {
                **everyone,
                "enable.idempotence": True,
                "delivery.timeout.ms": int(settings.delivery_s * 1000),
                "request.timeout.ms": int(settings.request_s * 1000),
                "linger.ms": 1,
            }
        )
        self.consumer_config = {
            **everyone,
            "group.id": settings.group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "session.timeout.ms": int(settings.session_s * 1000),
            "heartbeat.interval.ms": 500,
            "fetch.wait.max.ms": 50,
            "isolation.level": "read_committed",
        }
        self.consumer = Consumer(self.consumer_config)
        self.is_subscribed = False
        """True from `subscribe` until the consumer begins to close.  Rebalances are recorded only meanwhile."""
        self.looking_up: set[Key] = set()
        """The assigned partitions whose start the consumer may still be looking up: they were assigned without an
        offset, and no record of them has arrived.  If such a partition is assigned anew, librdkafka repeats the earlier
        lookup, and then moves the consumer back to its result (docs/using/clients.md).  So the consumer is replaced."""
        self.seen: list[Rebalance] = []

    def assign(self, starts: dict[Key, int]) -> None:
        """Assign partitions by hand.  A consumer that has subscribed is first replaced by a new one: librdkafka
        finishes `unsubscribe` only in a later poll, and would then revoke these partitions too."""
        if self.is_subscribed or self.looking_up:
            self._replace_consumer()
        self.looking_up = {partition for partition, start in starts.items() if start in STARTS}
        wanted = [TopicPartition(*place, STARTS.get(start, start)) for place, start in starts.items()]
        self._asked(lambda: self.consumer.assign(wanted))

    def subscribe(self, topics: Sequence[str]) -> None:
        if self.looking_up:
            self._replace_consumer()
        elif not self.is_subscribed:
            self._asked(self.consumer.unassign)
        self.is_subscribed = True
        watch = {f"on_{event}": self._watch(name) for event, name in EVENTS.items()}
        self._asked(lambda: self.consumer.subscribe(list(topics), **watch))

    def _watch(self, name: str) -> Callable[[Any, list[Any]], None]:
        def happened(_: Any, places: list[Any]) -> None:
            if not self.is_subscribed:  # The consumer is closing, and may have no generation any more.
                return
            keys = tuple(Key(place.topic, place.partition) for place in places)
            self.seen.append(Rebalance(name, keys, self.generation()))

        return happened

    def send(self, records: Sequence[Record], within_s: float) -> list[Told]:
        told = [Told(None, None)] * len(records)

        def on_delivery(index: int) -> Callable[[Any, Any], None]:
            def delivered(error: Any, message: Any) -> None:
                told[index] = Told(None, name_of(error)) if error is not None else Told(message.offset(), None)

            return delivered

        for index, record in enumerate(records):
            (topic, partition), _, key, value, headers, timestamp = record
            where: dict[str, Any] = {"partition": partition, "timestamp": timestamp, "headers": list(headers)}
            try:
                self.producer.produce(topic, value, key, on_delivery=on_delivery(index), **where)
            except BufferError:
                told[index] = Told(None, "QUEUE_FULL")
            except KafkaException as error:
                told[index] = Told(None, name_of(error.args[0]))
        deadline = time.monotonic() + within_s
        while Told(None, None) in told and time.monotonic() < deadline:
            self.producer.poll(0.05)
        return told

    def poll(self, wait_s: float, records_max: int) -> list[Record]:
        found = self._asked(lambda: self.consumer.consume(records_max, wait_s))
        records = [record_of(message) for message in found if message.error() is None]
        self.looking_up -= {record.place for record in records}
        return records

    def rebalances(self) -> list[Rebalance]:
        seen, self.seen = self.seen, []
        return seen

    def generation(self) -> int:
        """Read from the metadata that librdkafka makes for transactional producers: a tag, then the generation."""
        told: bytes | None = self.consumer.consumer_group_metadata()
        if told is None or not told.startswith(GROUP_METADATA):
            return NO_GENERATION
        generation: int = struct.unpack_from("<i", told, len(GROUP_METADATA))[0]
        return generation

    def commit(self, offsets: dict[Key, int]) -> str | None:
        wanted = [TopicPartition(*place, offset) for place, offset in offsets.items()]
        try:
            done = self.consumer.commit(offsets=wanted, asynchronous=False)
        except (KafkaException, RuntimeError) as error:
            return name_of(error.args[0])
        errors = [place.error for place in done or () if place.error is not None]
        return name_of(errors[0]) if errors else None

    def committed(self, places: Sequence[Key]) -> dict[Key, int | None]:
        def ask() -> list[TopicPartition]:
            found: list[TopicPartition] = self.consumer.committed(wanted, timeout=self.request_s)
            for message in found:
                if message.error is not None:
                    raise KafkaException(message.error)
            return found

        wanted = [TopicPartition(*place) for place in places]
        told = self._asked(lambda: self._insisted(ask))
        return {Key(offset.topic, offset.partition): offset.offset if offset.offset >= 0 else None for offset in told}

    def ends(self, places: Sequence[Key]) -> dict[Key, int]:
        found = {}
        for place in places:
            wanted = TopicPartition(*place)

            def ask(wanted: TopicPartition = wanted) -> Any:
                return self.consumer.get_watermark_offsets(wanted, self.request_s)

            told = self._asked(lambda ask=ask: self._insisted(ask))
            if told is None:
                raise Unknown("no watermarks in time")
            found[place] = told[1]
        return found

    def _insisted(self, ask: Callable[[], Any]) -> Any:
        """Questions are the one thing that librdkafka 2.16 does not ask again elsewhere: it goes on asking a node that
        moved on, or gives up because it knows nobody else.  Its users have to."""
        by = time.monotonic() + self.request_s
        while True:
            try:
                return ask()
            except KafkaException as error:
                if error.args[0].code() not in MOVED or time.monotonic() > by:
                    raise
            time.sleep(0.05)
            self._refresh()

    def _refresh(self) -> None:
        """Ask for metadata.  librdkafka chooses the version of a request when it queues it.  If the node then comes
        back with a release that lacks this version, librdkafka fails the request without sending it."""
        try:
            self.consumer.list_topics(timeout=self.request_s)
        except KafkaException as error:
            if error.args[0].code() not in (*MOVED, KafkaError._UNSUPPORTED_FEATURE):
                raise

    def close(self) -> None:
        self.producer.purge(blocking=False)  # Otherwise it waits while it holds the interpreter's lock.
        self.producer.flush(0)
        self._close_consumer()

    def _replace_consumer(self) -> None:
        self._close_consumer()
        self.consumer = Consumer(self.consumer_config)
        self.looking_up = set()

    def _close_consumer(self) -> None:
        self.is_subscribed = False
        self._asked(self.consumer.close)

    def _asked(self, ask: Callable[[], Any]) -> Any:
        try:
            return ask()
        except (KafkaException, RuntimeError) as error:
            raise Unknown(name_of(error.args[0])) from error


EVENTS = {"assign": "assigned", "revoke": "revoked", "lost": "lost"}


def name_of(error: Any) -> str:
    code = getattr(error, "code", None)
    if code is None:
        return str(error)
    return error_name(error.code()) if error.code() >= 0 else str(error.name())


def record_of(message: Any) -> Record:
    headers = tuple((name, value) for name, value in message.headers() or ())
    place = Key(message.topic(), message.partition())
    return Record(place, message.offset(), message.key(), message.value(), headers, message.timestamp()[1])
