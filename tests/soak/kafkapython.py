"""This module is the soak driver for kafka-python 3.

Invariant: no call waits longer than its bound, except where the library itself has one.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from kafka import ConsumerRebalanceListener, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.errors import KafkaError
from kafka.structs import OffsetAndMetadata

from tests.soak.drivers import BEGINNING, STORED, Rebalance, Record, Settings, Told, Unknown, error_name
from tests.soak.scribe import Key

MAKE_S = 2.0
ENDS_TRIES_MAX = 5
JOINING_POLL_S = 1.0
"""A poll of a subscriber: a join that ends between two polls leaves kafka-python 3.0.12 without its assignment."""

logging.getLogger("kafka").setLevel(logging.CRITICAL)


class Watch(ConsumerRebalanceListener):  # type: ignore[misc]
    """Writes down what happens to a subscription."""

    def __init__(self, generation: Callable[[], int]) -> None:
        self.generation = generation
        self.seen: list[Rebalance] = []

    def on_partitions_assigned(self, assigned: Iterable[Any]) -> None:
        self._saw("assigned", assigned)

    def on_partitions_revoked(self, revoked: Iterable[Any]) -> None:
        self._saw("revoked", revoked)

    def _saw(self, event: str, places: Iterable[Any]) -> None:
        self.seen.append(Rebalance(event, tuple(sorted(Key(*place) for place in places)), self.generation()))


class KafkaPython:
    def __init__(self, settings: Settings) -> None:
        self.request_s = settings.request_s
        everyone = {
            "bootstrap_servers": settings.bootstrap.split(","),
            "request_timeout_ms": int(settings.request_s * 1000),
            "bootstrap_timeout_ms": int(MAKE_S * 1000),
            "reconnect_backoff_max_ms": 500,
        }
        self.watch = Watch(self.generation)
        self.subscribed = False
        self.producer = self._asked(
            lambda: KafkaProducer(
                **everyone,
                enable_idempotence=True,
                delivery_timeout_ms=max(int(settings.delivery_s * 1000), int(settings.request_s * 1000) + 1),
                max_block_ms=int(settings.delivery_s * 1000),
                linger_ms=1,
            )
        )
        try:
            self.consumer = self._asked(
                lambda: KafkaConsumer(
                    **everyone,
                    group_id=settings.group,
                    auto_offset_reset="earliest",
                    enable_auto_commit=False,
                    session_timeout_ms=int(settings.session_s * 1000),
                    heartbeat_interval_ms=500,
                    fetch_max_wait_ms=50,
                    isolation_level="read_committed",
                )
            )
        except Unknown:
            self.producer.close(0)
            raise

    def assign(self, starts: dict[Key, int]) -> None:
        def go() -> None:
            if self.subscribed:
                self.consumer.unsubscribe()
                self.subscribed = False
            self.consumer.assign([TopicPartition(*place) for place in starts])
            for place, start in starts.items():
                if start == BEGINNING:
                    self.consumer.seek_to_beginning(TopicPartition(*place))
                elif start != STORED:
                    self.consumer.seek(TopicPartition(*place), start)

        self._asked(go)

    def subscribe(self, topics: Sequence[str]) -> None:
        def go() -> None:
            self.consumer.unsubscribe()
            self.consumer.subscribe(list(topics), listener=self.watch)
            self.subscribed = True

        self._asked(go)

    def send(self, records: Sequence[Record], within_s: float) -> list[Told]:
        sent: list[Any] = []
        for (topic, partition), _, key, value, headers, timestamp in records:
            where = {"partition": partition, "timestamp_ms": timestamp, "headers": list(headers)}
            try:
                sent.append(self.producer.send(topic, value, key, **where))
            except KafkaError as error:
                sent.append(error)
        deadline = time.monotonic() + within_s
        return [self._told(result, deadline) for result in sent]

    def _told(self, sent: Any, deadline: float) -> Told:
        if isinstance(sent, KafkaError):
            return Told(None, name_of(sent))
        try:
            return Told(sent.get(max(0.0, deadline - time.monotonic())).offset, None)
        except KafkaError as error:
            return Told(None, name_of(error))

    def poll(self, wait_s: float, records_max: int) -> list[Record]:
        wait_s = max(wait_s, JOINING_POLL_S) if self.subscribed else wait_s
        found = self._asked(lambda: self.consumer.poll(int(wait_s * 1000), max_records=records_max))
        return [record_of(message) for messages in found.values() for message in messages]

    def rebalances(self) -> list[Rebalance]:
        seen, self.watch.seen = self.watch.seen, []
        return seen

    def generation(self) -> int:
        """No public call tells it."""
        told: int = self.consumer._coordinator._generation.generation_id
        return told

    def commit(self, offsets: dict[Key, int]) -> str | None:
        wanted = {TopicPartition(*place): OffsetAndMetadata(offset, "", -1) for place, offset in offsets.items()}
        try:
            self.consumer.commit(wanted, timeout_ms=int(self.request_s * 1000))
        except KafkaError as error:
            return name_of(error)
        return None

    def committed(self, places: Sequence[Key]) -> dict[Key, int | None]:
        wait_ms = int(self.request_s * 1000)
        return {
            place: self._asked(lambda place=place: self.consumer.committed(TopicPartition(*place), timeout_ms=wait_ms))
            for place in places
        }

    def ends(self, places: Sequence[Key]) -> dict[Key, int]:
        wanted = [TopicPartition(*place) for place in places]
        found = self._asked(lambda: self._end_offsets(wanted))
        return {Key(*place): end for place, end in found.items()}

    def _end_offsets(self, wanted: list[Any]) -> Any:
        """kafka-python 3.0.12 leaves out keys whose leader it just forgot, and stumbles over that itself."""
        for _ in range(ENDS_TRIES_MAX - 1):
            with contextlib.suppress(KeyError):
                return self.consumer.end_offsets(wanted, timeout_ms=int(self.request_s * 1000))
            time.sleep(0.05)
        return self.consumer.end_offsets(wanted, timeout_ms=int(self.request_s * 1000))

    def close(self) -> None:
        with contextlib.suppress(KafkaError):
            self.producer.close(0)
        with contextlib.suppress(KafkaError):
            self.consumer.close(autocommit=False, timeout_ms=1000)

    def _asked(self, ask: Callable[[], Any]) -> Any:
        """Whatever the library raises, its own mistakes included, leaves the end of the call unknown."""
        try:
            return ask()
        except Exception as error:
            raise Unknown(name_of(error)) from error


def name_of(error: Exception) -> str:
    code = getattr(error, "errno", None)
    return error_name(code) if isinstance(code, int) and code >= 0 else type(error).__name__


def record_of(message: Any) -> Record:
    place, headers = Key(message.topic, message.partition), tuple((name, value) for name, value in message.headers)
    return Record(place, message.offset, message.key, message.value, headers, message.timestamp)
