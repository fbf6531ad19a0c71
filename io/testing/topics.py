"""The verbs of a test for topics: `create`, `produce` and `read`.

Invariant: `produce` encodes all its records before it sends the first, so one that cannot be encoded writes nothing.
"""

import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import count as numbers
from typing import Any

from attrs import field, frozen

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record, RecordHeader
from odradek.io.base.quantities import setting_value
from odradek.io.base.text import plural
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.coverage import UNKNOWN_TOPIC
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer
from odradek.io.tools.writing.topics import Topics

type Value = bytes | str | int | float | Mapping[str, Any] | list[Any] | None
type Input = Value | tuple[Value, Value]
type Decoded = bytes | str | Exception | None
"""The JSON text of a key or value, or why its schema does not decode it."""

POLL_S = 0.01
FETCH_WAIT_MS = 50
RECORDS_SHOWN = 20
BYTES_SHOWN = 200


@frozen
class Message:
    """A committed record of a topic. `timestamp` is in milliseconds since 1970."""

    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    timestamp: int = field(repr=False)
    headers: tuple[RecordHeader, ...] = field(repr=False)
    _key_json: Decoded = field(repr=False, eq=False)
    _value_json: Decoded = field(repr=False, eq=False)

    def json(self) -> Any:
        """The value, decoded with its schema or else parsed as JSON; None for a tombstone. Raises ValueError."""
        return self._parsed("value", self._value_json)

    def key_json(self) -> Any:
        """Like `json`, for the key."""
        return self._parsed("key", self._key_json)

    def _parsed(self, part: str, text: Decoded) -> Any:
        try:
            if isinstance(text, Exception):
                raise ValueError(text)
            return None if text is None else json.loads(text)
        except ValueError as error:
            raise ValueError(f"the {part} of {self!r:.{BYTES_SHOWN}} cannot be decoded: {error}") from None

    def _line(self) -> str:
        value = self._value_json if isinstance(self._value_json, str) else self.value
        return (
            f"  partition {self.partition}, offset {self.offset}: {self.key!r:.{BYTES_SHOWN}} {value!r:.{BYTES_SHOWN}}"
        )


def create(client: Client, name: str, partitions: int, config: Mapping[str, object]) -> None:
    """Create a topic. Its settings may have units, as in `retention.ms=3d`."""
    settings = {setting: setting_value(setting, str(value)) for setting, value in config.items()}
    if error := create_topics(client, [name], partitions=partitions, configs=settings)[name]:
        if error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
            error.add_note("If tests share the broker, use the fixture kafka_topic, or call reset() between them.")
        raise error


def wait_until_served(client: Client, addresses: Sequence[str], names: Sequence[str]) -> None:
    """Wait until each of these nodes lists the topics, and each partition's leader serves it, because some clients do
    not retry their first request. The deadline of the client limits the wait."""
    for node, address in client.nodes().items():
        while f"{address.host}:{address.port}" in addresses:
            listed = client.cluster(names, through=client.node(node)).topics
            if all(name in listed and listed[name].partitions for name in names):
                break
            time.sleep(client.deadline.bound(POLL_S, f"node {node} listed the new topics"))
    topics = client.retry(lambda: client.topics(names)).values()
    offsets_at(client, {TopicPartition(topic.name, at.number): LATEST for topic in topics for at in topic.partitions})


def produce(client: Client, topic: str, records: Iterable[Input], registry_url: str | None) -> None:
    """Write records as `odradek produce` does. Those without a key go to the partitions in turn."""
    if isinstance(records, str | bytes | Mapping):
        raise TypeError(f"the records must be a list, as in produce({topic!r}, [{records!r:.80}])")
    topics = Topics(client)
    producer = Producer(client, told=lambda delivery: None, partitioner=topics.partitioner)
    partition_count = producer.partition_count(topic)
    by_schema = _schema_encoder(topic, topics, registry_url) if registry_url else None

    def encoded(part: str, value: Value, number: int) -> bytes | None:
        if value is None or isinstance(value, bytes | bytearray | memoryview):
            return None if value is None else bytes(value)
        text = (value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)).encode()
        return text if by_schema is None else by_schema(part, text, f"record {number}")

    now_ms = int(time.time() * 1000)
    prepared = []
    for number, record in enumerate(records, 1):
        if isinstance(record, tuple) and len(record) != 2:
            raise TypeError(f"a record is a value or a (key, value) pair, not {record!r:.80}")
        key, value = record if isinstance(record, tuple) else (None, record)
        prepared.append(Record(0, now_ms, encoded("key", key, number), encoded("value", value, number)))
    turns = numbers()
    for ready in prepared:
        producer.put(topic, next(turns) % partition_count if ready.key is None else None, ready)
    producer.flush()


def _schema_encoder(topic: str, topics: Topics, registry_url: str) -> Callable[[str, bytes, str], bytes]:
    """Return a function that encodes the text of a key or value with the topic's schema, if it has one."""
    from odradek.io.tools.formats.jsonlines import BadLine  # noqa: PLC0415 - only schemas need them
    from odradek.io.tools.writing.encoding import Encoding, RecordEncoder, schemas_in_use  # noqa: PLC0415
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415
    from odradek.io.web.registry.decoding import Decoder  # noqa: PLC0415
    from odradek.io.web.registry.writing import WritingSchemas  # noqa: PLC0415

    schemas = WritingSchemas(Decoder(RegistryClient(registry_url)))
    has_schema = schemas.has_subject(f"{topic}-value") or bool(schemas_in_use(schemas, topics, topic, "value"))
    encoder = RecordEncoder(Encoding.chosen(by_schema=True), Encoding.chosen(by_schema=has_schema), schemas, topics)

    def encode(part: str, text: bytes, where: str) -> bytes:
        try:
            return encoder.encode(topic, part, text, where)
        except BadLine as error:
            raise ValueError(f"{where} does not fit the schema of {topic}: {error}") from None

    return encode


def read(client: Client, topic: str, count: int | None, timeout: float, registry_url: str | None) -> list[Message]:
    """Return the committed records of a topic. `Kafka.read` describes the wait."""
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout
    decode = _decoder(topic, registry_url)
    fetcher = Fetcher(client, {}, committed=True, restart=EARLIEST, wait_ms=FETCH_WAIT_MS)
    messages: list[Message] = []

    def fetch() -> bool:
        """Add the next records, and return whether any position has moved."""
        before = dict(fetcher.positions)
        for chunk in fetcher.poll():
            messages.extend(
                Message(
                    *(chunk.place.partition, record.offset, record.key, record.value, record.timestamp, record.headers),
                    key_json=decode(record.key, record, True),  # noqa: FBT003
                    value_json=decode(record.value, record, False),  # noqa: FBT003
                )
                for record in chunk.records
            )
        return fetcher.positions != before

    while True:
        partitions = _partitions(client, topic, may_be_missing=count is not None)
        if new := [partition for partition in partitions if partition not in fetcher.positions]:
            fetcher.positions |= offsets_at(client, dict.fromkeys(new, EARLIEST))
        ends = offsets_at(client, dict.fromkeys(partitions, LATEST), committed=count is not None)
        while behind := [partition for partition, end in ends.items() if fetcher.positions[partition] < end]:
            if not fetch() and time.monotonic() >= deadline:
                break
        messages.sort(key=lambda message: (message.partition, message.offset))
        if not behind and len(messages) >= (count or 0):
            return messages
        if time.monotonic() >= deadline:
            raise AssertionError(_shortfall(client, topic, partitions, count, timeout, messages))
        if partitions:
            fetch()
        else:
            time.sleep(POLL_S)


def _partitions(client: Client, topic: str, *, may_be_missing: bool) -> list[TopicPartition]:
    found = client.find_topics([topic])
    if may_be_missing and topic in found.errors and found.errors[topic].code in UNKNOWN_TOPIC:
        return []
    return [TopicPartition(topic, partition.number) for partition in found.checked()[topic].partitions]


def _decoder(topic: str, registry_url: str | None) -> Callable[[bytes | None, Record, bool], Decoded]:
    """Return a function that gives the JSON text of a record's value, or of its key. It is called at once, because a
    test may look at its records after the registry has ended."""
    if not registry_url:
        return lambda data, record, is_key: data
    from odradek.io.tools.values.model import Undecodable  # noqa: PLC0415 - only schemas need them
    from odradek.io.web.registry.client import RegistryClient  # noqa: PLC0415
    from odradek.io.web.registry.decoding import Decoder  # noqa: PLC0415

    decoder = Decoder(RegistryClient(registry_url))

    def decode(data: bytes | None, record: Record, is_key: bool) -> Decoded:
        try:
            decoded = decoder.decode(data, record.headers, is_key, topic=topic)
        except Undecodable as error:
            return error
        return data if decoded is None else decoded.text()

    return decode


def _shortfall(
    client: Client, topic: str, partitions: list[TopicPartition], count: int | None, timeout: float, got: list[Message]
) -> str:
    """Say why `read` has timed out, and which records have arrived."""
    if not partitions:
        return f"the topic {topic} does not exist after {timeout:g} s"
    latest = dict.fromkeys(partitions, LATEST)
    stable, ends = offsets_at(client, latest, committed=True), offsets_at(client, latest)
    wanted = "" if count is None else f", not {count}"
    lines = [f"{topic} has {plural(len(got), 'committed record')} after {timeout:g} s{wanted}"]
    lines += [message._line() for message in got[:RECORDS_SHOWN]]
    if len(got) > RECORDS_SHOWN:
        lines.append(f"  and {len(got) - RECORDS_SHOWN} more")
    lines += [f"an open transaction hides {at} from offset {stable[at]} on" for at in ends if stable[at] < ends[at]]
    return "\n".join(lines)
