"""This is the Kafka client that a scenario itself uses to create topics, produce input and read results.

It needs only asyncio, so it works on simulated time and on real time. It implements only the few requests that a
scenario needs, each in one version.

Invariant: a call is retried until it succeeds or meets an error that is not retriable. Each record is written once.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from odradek.core.config.address import Address, parse_address
from odradek.core.errors import RETRIABLE, ErrorCode
from odradek.core.records.batch import parse
from odradek.core.records.build import build
from odradek.core.records.read import Record, RecordHeader, records
from odradek.core.wire import commits, fetch, membership, metadata, produce, producers, topics
from odradek.core.wire.frames import decode_response, encode_request
from odradek.sim.testing.observing.batches import batches_in
from odradek.sim.testing.observing.observed import Message, Partition, named

Route = tuple[Address, str, int]
"""The key by which batches are grouped into one Produce request: the leader's address, the topic and the producer
id."""

VERSIONS: Final = {0: 8, 1: 11, 3: 8, 8: 7, 9: 7, 10: 2, 19: 5, 22: 1}
"""The version in which each API is used, by API key."""
REQUEST_TIMEOUT_S: Final = 3.0
"""The timeout of one request, including the time to connect."""
TOPIC_TIMEOUT_S: Final = 120.0
BACKOFF_S: Final = 0.2
FETCH_BYTES: Final = 4 << 20
READ_UNCOMMITTED: Final = 0
READ_COMMITTED: Final = 1
COMMIT_MARKER: Final = bytes((0, 0, 0, 1))
"""The key of the control record that commits a transaction."""


class KafkaRefused(Exception):
    """The broker responded with an error that is not retriable."""


class RetriableError(Exception):
    """The broker responded with a retriable error."""


def check(code: int, what: str) -> None:
    if code:
        error = ErrorCode(code)
        raise (RetriableError if error in RETRIABLE else KafkaRefused)(f"{what}: {error.name}")


class ScenarioClient:
    """This is a minimal Kafka client. Tasks may share it, since each connection has one request at a time."""

    def __init__(self, bootstrap_servers: str) -> None:
        self._bootstrap = [address for text in bootstrap_servers.split(",") if (address := parse_address(text))]
        self._streams: dict[Address, tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}
        self._locks: dict[Address, asyncio.Lock] = {}
        self._leaders: dict[Partition, Address] = {}
        self._leader_ids: dict[Partition, int] = {}
        self._unsent: dict[Route, tuple[list[produce.PartitionProduceData], asyncio.Task[dict[int, Any]]]] = {}
        """The batches of the next request, and the task that sends it."""
        self._read: dict[Partition, tuple[int, list[Message]]] = {}
        """For each partition: the offset up to which it was read, and its records so far."""
        self.records: dict[Partition, list[Record]] = {}
        """The records that `read` has returned, with their timestamps and headers."""
        self.unstable: dict[Partition, range] = {}
        """For each partition, as it was last read: the offsets from its last stable offset to its high watermark."""

    def close(self) -> None:
        for _, writer in self._streams.values():
            writer.close()

    async def create_topic(self, name: str, partitions: int, config: Mapping[str, str]) -> None:
        """Returns when every partition has a leader.  A topic that exists is left as it is."""
        configs = tuple(topics.CreatableTopicConfig(name=key, value=value) for key, value in config.items())
        topic = topics.CreatableTopic(name=name, num_partitions=partitions, replication_factor=-1, configs=configs)

        async def attempt() -> None:
            (result,) = (await self._call_any(topics.CreateTopicsRequest(topics=(topic,), timeout_ms=2000))).topics
            if result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
                check(result.error_code, f"topic {name} ({result.error_message})")

        await self._retry(attempt)
        await self.partitions(name)

    async def partitions(self, topic: str) -> list[Partition]:
        """The partitions of a topic, when each has a leader."""
        try:
            async with asyncio.timeout(TOPIC_TIMEOUT_S):
                return await self._retry(lambda: self._fetch_metadata(topic))
        except TimeoutError:
            raise KafkaRefused(f"topic {topic} was not found within {TOPIC_TIMEOUT_S:g} s: create it first") from None

    async def producer_id(self) -> int:
        async def attempt() -> int:
            response = await self._call_any(producers.InitProducerIdRequest(transactional_id=None))
            check(response.error_code, "a producer id")
            return int(response.producer_id)

        return await self._retry(attempt)

    async def append(
        self,
        partition: Partition,
        pairs: Sequence[tuple[bytes | None, bytes | None]],
        producer: int,
        sequence: int,
        headers: Sequence[tuple[RecordHeader, ...]] = (),
        timestamps_ms: Sequence[int] = (),
    ) -> range:
        """Write keys and values as one batch of an idempotent producer, and return their offsets.

        As with any client, the batches that are ready for one leader at the same moment travel in one request.
        """
        now_ms = int(time.time() * 1000)
        batch_records = [
            Record(
                number,
                timestamps_ms[number] if timestamps_ms else now_ms,
                key,
                value,
                headers[number] if headers else (),
            )
            for number, (key, value) in enumerate(pairs)
        ]
        batch = build(batch_records, producer_id=producer, producer_epoch=0, base_sequence=sequence)
        data = produce.PartitionProduceData(index=partition[1], records=memoryview(batch))

        async def attempt() -> range:
            route = await self._leader(partition), partition[0], producer
            if route not in self._unsent:
                self._unsent[route] = [], asyncio.create_task(self._send(route))
            batches, sending = self._unsent[route]
            batches.append(data)
            result = (await sending)[partition[1]]
            check(result.error_code, f"writing to {partition[0]}")
            return range(result.base_offset, result.base_offset + len(batch_records))

        return await self._retry(attempt)

    async def read(self, partition: Partition) -> tuple[list[Message], bool]:
        """All committed records of a partition, and whether no transaction is open in it."""
        while True:
            position, messages = self._read.setdefault(partition, (0, []))
            data = await self._retry(partial(self._fetch, partition, position, READ_COMMITTED))
            aborted = {(txn.producer_id, txn.first_offset) for txn in data.aborted_transactions or ()}
            for batch in batches_in(data.records):
                header, unread = parse(batch), [record for record in records(batch) if record.offset >= position]
                began = {
                    open_txn
                    for open_txn in aborted
                    if open_txn[0] == header.producer_id and open_txn[1] <= header.base_offset
                }
                if header.is_control:
                    aborted -= began
                elif not (began and header.is_transactional):
                    self.records.setdefault(partition, []).extend(unread)
                    messages += [
                        Message(partition[1], visible.offset, visible.key, visible.value) for visible in unread
                    ]
                position = header.next_offset
            position = max(position, data.log_start_offset)
            self._read[partition] = position, messages
            if position >= data.last_stable_offset:
                self.unstable[partition] = range(data.last_stable_offset, data.high_watermark)
                return messages, not self.unstable[partition]

    async def has_hidden_records(self, partition: Partition) -> bool:
        """Return whether the last `read` of a partition missed committed records, because they lie behind an open
        transaction and so beyond the last stable offset."""
        position, end = self.unstable[partition].start, self.unstable[partition].stop
        while position < end:
            data = await self._retry(partial(self._fetch, partition, position, READ_UNCOMMITTED))
            for batch in batches_in(data.records):
                header = parse(batch)
                commits_transaction = header.is_control and any(
                    record.key == COMMIT_MARKER for record in records(batch)
                )
                if commits_transaction or not header.is_transactional:
                    return True
                position = header.next_offset
        return False

    async def commit(self, group: str, offsets: Mapping[Partition, int]) -> None:
        """Set the offsets of a group that has no member."""
        by_topic: dict[str, list[commits.OffsetCommitRequestPartition]] = {}
        for (topic, index), offset in offsets.items():
            entry = commits.OffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
            by_topic.setdefault(topic, []).append(entry)
        entries = (commits.OffsetCommitRequestTopic(name=name, partitions=tuple(own)) for name, own in by_topic.items())
        request = commits.OffsetCommitRequest(group_id=group, topics=tuple(entries))

        async def attempt() -> None:
            for topic in (await self._call_coordinator(group, request)).topics:
                for result in topic.partitions:
                    check(result.error_code, f"group {group}")

        await self._retry(attempt)

    async def committed(self, group: str) -> dict[Partition, int]:
        """Return the committed offsets of a group, once no open transaction has offsets pending."""

        async def attempt() -> dict[Partition, int]:
            request = commits.OffsetFetchRequest(group_id=group, topics=None, require_stable=True)
            response = await self._call_coordinator(group, request)
            results = {
                (topic.name, fetched.partition_index): fetched
                for topic in response.topics
                for fetched in topic.partitions
            }
            for code in (response.error_code, *(result.error_code for result in results.values())):
                check(code, f"group {group}")
            return {partition: entry.committed_offset for partition, entry in results.items()}

        return await self._retry(attempt)

    async def coordinator(self, key: str, is_transactional_id: bool) -> int:
        """Return the id of the node that coordinates a group or a transactional id."""

        async def attempt() -> int:
            response = await self._call_any(membership.FindCoordinatorRequest(key=key, key_type=is_transactional_id))
            check(response.error_code, f"the coordinator of {key}")
            return int(response.node_id)

        return await self._retry(attempt)

    async def leader(self, partition: Partition) -> int:
        """Return the id of the node that leads a partition.  Raises ValueError if the topic has no such partition."""
        if partition not in await self.partitions(partition[0]):
            raise ValueError(f"there is no partition {named(partition)}")
        return self._leader_ids[partition]

    async def _send(self, route: Route) -> dict[int, Any]:
        """Send all batches that wait for this leader, topic and producer in one Produce request, and return the results
        by partition. It runs as a new task, so other tasks that are ready can add their batches first."""
        topic = produce.TopicProduceData(name=route[1], partition_data=tuple(self._unsent.pop(route)[0]))
        request = produce.ProduceRequest(transactional_id=None, acks=-1, timeout_ms=2000, topic_data=(topic,))
        return {
            result.index: result for result in (await self._call(route[0], request)).responses[0].partition_responses
        }

    async def _fetch(self, partition: Partition, offset: int, isolation_level: int) -> Any:
        wanted = fetch.FetchPartition(partition=partition[1], fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
        topic = fetch.FetchTopic(topic=partition[0], partitions=(wanted,))
        request = fetch.FetchRequest(isolation_level=isolation_level, topics=(topic,))
        response = await self._call(await self._leader(partition), request)
        check(response.error_code, f"reading {partition[0]}")
        (data,) = response.responses[0].partitions
        if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            why = "were deleted before the test read them"
            raise KafkaRefused(f"cannot see all records of {named(partition)}: those from offset {offset} on {why}")
        check(data.error_code, f"reading {partition[0]}")
        return data

    async def _fetch_metadata(self, topic: str) -> list[Partition]:
        wanted = (metadata.MetadataRequestTopic(name=topic),)
        response = await self._call_any(metadata.MetadataRequest(topics=wanted, allow_auto_topic_creation=False))
        check(response.topics[0].error_code, f"topic {topic}")
        brokers = {broker.node_id: Address(broker.host, broker.port) for broker in response.brokers}
        leaders = {
            (topic, partition_metadata.partition_index): partition_metadata.leader_id
            for partition_metadata in response.topics[0].partitions
        }
        if not brokers.keys() >= set(leaders.values()):
            raise RetriableError
        self._leaders |= {partition: brokers[node] for partition, node in leaders.items()}
        self._leader_ids |= leaders
        return sorted(leaders)

    async def _retry[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        while True:
            with suppress(RetriableError, OSError, EOFError):
                return await attempt()
            self._leaders.clear()
            self._bootstrap.append(self._bootstrap.pop(0))
            await asyncio.sleep(BACKOFF_S)

    async def _leader(self, partition: Partition) -> Address:
        if partition not in self._leaders:
            await self._fetch_metadata(partition[0])
        return self._leaders[partition]

    async def _call_coordinator(self, group: str, body: Any) -> Any:
        coordinator = await self._call_any(membership.FindCoordinatorRequest(key=group))
        check(coordinator.error_code, f"group {group}")
        return await self._call(Address(coordinator.host, coordinator.port), body)

    async def _call_any(self, body: Any) -> Any:
        return await self._call(self._bootstrap[0], body)

    async def _call(self, address: Address, body: Any) -> Any:
        key = type(body).__wire__.key
        async with self._locks.setdefault(address, asyncio.Lock()):
            stream = self._streams.pop(address, None)
            try:
                async with asyncio.timeout(REQUEST_TIMEOUT_S):
                    reader, writer = stream = stream or await asyncio.open_connection(*address)
                    writer.write(b"".join(encode_request(key, VERSIONS[key], 0, "scenario", body)))  # type: ignore[arg-type]
                    frame = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            except BaseException:
                if stream is not None:
                    stream[1].close()
                raise
            self._streams[address] = stream
        return decode_response(key, VERSIONS[key], memoryview(frame))[1]
