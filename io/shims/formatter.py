"""This module formats the lines that `kafka-console-consumer.sh` prints, according to the formatter's properties."""

import json
import os
import struct
import sys
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from odradek.core.controller.state.identity import id_text
from odradek.core.errors import Refused
from odradek.core.records.batch import parse
from odradek.core.records.read import Record
from odradek.core.types import TopicId
from odradek.io.base.errors import Failed, Usage
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.topics import topic_configs
from odradek.io.client.errors import ServerError
from odradek.io.client.fetcher import Fetcher
from odradek.io.shims.options import is_switched_on

LAYOUTS = {"String": "", "ByteArray": "", "UUID": "", "Short": ">h", "Integer": ">i", "Long": ">q", "Double": ">d"}
"""The supported deserializers, each with its `struct` format if it is for numbers."""

EPOCH_FETCHES = 5


class Formatter:
    """Kafka's DefaultMessageFormatter (KIP-431).  With `skip_errors`, a record that cannot be shown is left out."""

    def __init__(self, properties: Mapping[str, str], skip_errors: bool = False) -> None:
        settings = {"print.value": "true", **properties}
        fields = ("timestamp", "partition", "offset", "delivery", "epoch", "headers", "key", "value")
        self._fields = [name for name in fields if is_switched_on(settings, f"print.{name}")]
        marks = {"key.separator": "\t", "line.separator": "\n", "headers.separator": ",", "null.literal": "null"}
        self._gap, self._end, self._comma, self._null = (os.fsencode(settings.get(*mark)) for mark in marks.items())
        self._layouts = {part: _layout(settings.get(f"{part}.deserializer", "String")) for part in fields[-3:]}
        self._skip_errors = skip_errors
        self._epochs: _LeaderEpochs | None = None
        self._timestamp_types: dict[str, str | None] = {}

    def learn(self, client: Client, topics: Sequence[str]) -> None:
        """Prepare for printing these topics: set up the look-up of leader epochs, and read each topic's timestamp type
        if this client is allowed to."""
        self._epochs = _LeaderEpochs(client)
        with suppress(ServerError):
            for name, settings in topic_configs(client, topics if "timestamp" in self._fields else ()).items():
                self._timestamp_types[name] = {setting.name: setting.value for setting in settings}.get(
                    "message.timestamp.type"
                )

    def printer(self, name: str) -> Callable[[TopicPartition, Record], bytes]:
        """Return the function that formats a record as Kafka's formatter class `name` does."""
        others = {"NoOpMessageFormatter": lambda partition, record: b"", "OffsetsMessageFormatter": _committed_offset}
        return partial(self._guarded, others.get(name, self._line))

    def _guarded(
        self, show: Callable[[TopicPartition, Record], bytes], partition: TopicPartition, record: Record
    ) -> bytes:
        try:
            return show(partition, record)
        except Failed as error:
            if not self._skip_errors:
                raise
            print(f"ERROR Error processing message, skipping this message: {error}", file=sys.stderr)
            return b""

    def _line(self, partition: TopicPartition, record: Record) -> bytes:
        return self._gap.join([self._field(name, partition, record) for name in self._fields]) + self._end

    def _field(self, name: str, partition: TopicPartition, record: Record) -> bytes:
        if name in ("key", "value"):
            return self._text(name, getattr(record, name))
        if name == "headers":
            pairs = [key + b":" + self._text(name, value) for key, value in record.headers]
            return self._comma.join(pairs) or b"NO_HEADERS"
        if name == "delivery":  # Only share groups count deliveries.
            count = getattr(record, "deliveries", None)
            return b"Delivery:NOT_PRESENT" if count is None else b"Delivery:%d" % count
        if name == "epoch":
            epoch = self._epochs.of(partition, record.offset) if self._epochs else -1
            return b"Epoch:NOT_PRESENT" if epoch < 0 else b"Epoch:%d" % epoch
        if name == "timestamp":
            return f"{self._timestamp_types.get(partition.topic) or 'CreateTime'}:{record.timestamp}".encode()
        return b"Offset:%d" % record.offset if name == "offset" else b"Partition:%d" % partition.partition

    def _text(self, part: str, data: bytes | None) -> bytes:
        layout = self._layouts[part]
        if data is None or not layout:
            return self._null if data is None else data
        if len(data) != struct.calcsize(layout):
            raise Failed(f"{part}.deserializer needs {struct.calcsize(layout)} bytes, but a record has {len(data)}")
        return str(struct.unpack(layout, data)[0]).encode()


def _layout(name: str) -> str:
    layout = LAYOUTS.get(name.rpartition(".")[2].removesuffix("Deserializer"))
    if layout is None:
        raise Usage(f"there is no Java here to run {name}: there are deserializers for {', '.join(LAYOUTS)}")
    return layout


def _committed_offset(partition: TopicPartition, record: Record) -> bytes:
    """Format a record of `__consumer_offsets` as Kafka's JSON. The result is empty if the record is not a committed
    offset."""
    from odradek.core.features.groups.stored import schema  # noqa: PLC0415 - start-up time

    try:
        key = None if record.key is None else schema.read_key(record.key)
        if record.key is None or not isinstance(key, schema.OffsetKey):
            return b""
        value = None
        if record.value is not None:
            version, commit = int.from_bytes(record.value[:2]), schema.read_offset(record.value)
            data = {
                "offset": commit.offset,
                **({"leaderEpoch": commit.leader_epoch} if version >= 3 else {}),
                "metadata": commit.metadata,
                "commitTimestamp": commit.commit_timestamp,
                **({"expireTimestamp": commit.expire_timestamp} if version == 1 else {}),
                **({"topicId": id_text(TopicId(commit.topic_id))} if any(commit.topic_id) else {}),
            }
            value = {"version": version, "data": data}
    except Refused as refused:
        raise Failed(f"Could not read record at offset {record.offset} of {partition}: {refused.message}") from None
    line = {"key": {"type": int.from_bytes(record.key[:2]), "data": key._asdict()}, "value": value}
    return json.dumps(line, separators=(",", ":")).encode() + b"\n"


class _LeaderEpochs:
    """This class looks up the leader epochs of records.

    Records do not carry the leader epoch of their batch, so their batches are fetched a second time.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._batches: dict[TopicPartition, deque[tuple[range, int]]] = {}

    def of(self, partition: TopicPartition, offset: int) -> int:
        """The leader epoch of the batch at `offset`; -1 if the batch has none, or was deleted meanwhile."""
        for _ in range(EPOCH_FETCHES):
            known = self._batches.get(partition)
            while known and offset not in known[0][0]:
                known.popleft()
            if known:
                return known[0][1]
            Fetcher(self._client, {partition: offset}, wait_ms=0, raw=self._note).poll()
        return -1

    def _note(self, partition: TopicPartition, batches: list[memoryview]) -> None:
        heads = map(parse, batches)
        self._batches[partition] = deque(
            (range(head.base_offset, head.last_offset + 1), head.leader_epoch) for head in heads
        )
