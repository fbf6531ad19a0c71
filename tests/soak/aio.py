"""This module is the soak driver for aiokafka, whose event loop runs in a thread of its own.

Invariant: no call waits longer than its bound.
"""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.errors import GroupLoadInProgressError, KafkaError, for_code
from aiokafka.protocol.commit import OffsetFetchRequest

from tests.soak.drivers import BEGINNING, NO_GENERATION, STORED, Rebalance, Record, Settings, Told, Unknown, error_name
from tests.soak.scribe import Key

GRACE_S = 5.0
CLOSE_S = 3.0

logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
logging.getLogger("asyncio").setLevel(logging.CRITICAL)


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


class Aiokafka:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.call_s = settings.request_s + GRACE_S
        self.watch = Watch(self.generation)
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.producer: Any = None
        self.consumer: Any = None
        try:
            self._run(self._start())
        except Unknown:
            self.close()
            raise

    async def _start(self) -> None:
        request_ms = int(self.settings.request_s * 1000)
        self.producer = AIOKafkaProducer(
            bootstrap_servers=self.settings.bootstrap,
            enable_idempotence=True,
            request_timeout_ms=int(self.settings.delivery_s * 1000),
            linger_ms=1,
        )
        await self.producer.start()
        self.consumer = AIOKafkaConsumer(
            bootstrap_servers=self.settings.bootstrap,
            group_id=self.settings.group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            request_timeout_ms=request_ms,
            session_timeout_ms=int(self.settings.session_s * 1000),
            heartbeat_interval_ms=500,
            fetch_max_wait_ms=50,
            isolation_level="read_committed",
        )
        await self.consumer.start()
        heed_whole_answers(self.consumer._coordinator)

    def assign(self, starts: dict[Key, int]) -> None:
        async def go() -> None:
            self.consumer.unsubscribe()
            self.consumer.assign([TopicPartition(*place) for place in starts])
            for place, start in starts.items():
                if start == BEGINNING:
                    self.consumer.seek(TopicPartition(*place), 0)
                elif start != STORED:
                    self.consumer.seek(TopicPartition(*place), start)

        self._run(go())

    def subscribe(self, topics: Sequence[str]) -> None:
        async def go() -> None:
            self.consumer.unsubscribe()
            self.consumer.subscribe(list(topics), listener=self.watch)

        self._run(go())

    def send(self, records: Sequence[Record], within_s: float) -> list[Told]:
        async def go() -> list[Told]:
            sent: list[Any] = []
            for (topic, partition), _, key, value, headers, timestamp in records:
                where = {"partition": partition, "timestamp_ms": timestamp, "headers": list(headers)}
                try:
                    sent.append(await self.producer.send(topic, value, key, **where))
                except KafkaError as error:
                    sent.append(error)
            waiting = [result for result in sent if not isinstance(result, KafkaError)]
            if waiting:
                await asyncio.wait(waiting, timeout=within_s)
            return [told(result) for result in sent]

        try:
            return self._run(go(), within_s + GRACE_S)  # type: ignore[no-any-return]
        except Unknown:  # Each may have waited for metadata as long as a producer tries.
            return [Told(None, None)] * len(records)

    def poll(self, wait_s: float, records_max: int) -> list[Record]:
        found = self._run(self.consumer.getmany(timeout_ms=int(wait_s * 1000), max_records=records_max))
        return [record_of(message) for messages in found.values() for message in messages]

    def rebalances(self) -> list[Rebalance]:
        seen, self.watch.seen = self.watch.seen, []
        return seen

    def generation(self) -> int:
        """No public call tells it; a consumer that only assigns has no coordinator that knows one."""
        told: int = getattr(self.consumer._coordinator, "generation", NO_GENERATION)
        return told

    def commit(self, offsets: dict[Key, int]) -> str | None:
        try:
            self._run(self.consumer.commit({TopicPartition(*place): offset for place, offset in offsets.items()}))
        except Unknown as why:
            return str(why)
        return None

    def committed(self, places: Sequence[Key]) -> dict[Key, int | None]:
        async def go() -> dict[Key, int | None]:
            return {place: await self.consumer.committed(TopicPartition(*place)) for place in places}

        return self._run(go())  # type: ignore[no-any-return]

    def ends(self, places: Sequence[Key]) -> dict[Key, int]:
        found = self._run(self.consumer.end_offsets([TopicPartition(*place) for place in places]))
        return {Key(*place): end for place, end in found.items()}

    def close(self) -> None:
        for client in (self.consumer, self.producer):
            if client is not None:
                with contextlib.suppress(Unknown):
                    self._run(client.stop(), CLOSE_S)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join(CLOSE_S)

    def _run(self, work: Coroutine[Any, Any, Any], within_s: float | None = None) -> Any:
        within_s = self.call_s if within_s is None else within_s
        future = asyncio.run_coroutine_threadsafe(asyncio.wait_for(work, within_s), self.loop)
        try:
            return future.result(within_s + GRACE_S)
        except (TimeoutError, asyncio.CancelledError) as error:
            future.cancel()
            raise Unknown(f"no answer within {within_s} s") from error
        except Exception as error:  # the library's own mistakes included
            raise Unknown(name_of(error)) from error


def heed_whole_answers(coordinator: Any) -> None:
    """aiokafka 0.14 overlooks the error of a whole OffsetFetch answer (KIP-88), such as that of a coordinator that is
    loading, and takes it for a group that never committed."""
    ask = coordinator._send_req

    async def asked(request: Any) -> Any:
        answer = await ask(request)
        code = getattr(answer, "error_code", 0)
        if isinstance(request, OffsetFetchRequest) and code:
            if for_code(code) is not GroupLoadInProgressError:
                coordinator.coordinator_dead()
            raise for_code(code)
        return answer

    coordinator._send_req = asked


def told(sent: Any) -> Told:
    """What became of one send: an error at once, or a future."""
    if isinstance(sent, KafkaError):
        return Told(None, name_of(sent))
    if not sent.done() or sent.cancelled():
        return Told(None, None)
    error = sent.exception()
    return Told(None, name_of(error)) if error is not None else Told(sent.result().offset, None)


def name_of(error: BaseException) -> str:
    code = getattr(error, "errno", None)
    if isinstance(code, int) and code >= 0:
        return error_name(code)
    return str(error) if type(error) is KafkaError else type(error).__name__


def record_of(message: Any) -> Record:
    place, headers = Key(message.topic, message.partition), tuple((name, value) for name, value in message.headers)
    return Record(place, message.offset, message.key, message.value, headers, message.timestamp)
