"""This shim implements `kafka-console-producer.sh`."""

import os
import re
import sys
from collections.abc import Mapping

from odradek.core.records.read import Record, RecordHeader
from odradek.io.base.encodings import Utf8
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.runtime import time
from odradek.io.cli.records.produce import ACKS, CODECS, source_of
from odradek.io.cli.records.reading import BadInput, Source
from odradek.io.cli.shared.target import properties_in
from odradek.io.cli.shared.terminal import pair
from odradek.io.client.errors import ClientError
from odradek.io.client.producer import Producer
from odradek.io.shims.options import (
    LONG,
    Options,
    cause,
    client_properties,
    connect,
    is_enabled,
    is_switched_on,
    required,
)

TUNING = (
    "batch-size max-block-ms max-memory-bytes max-partition-memory-bytes message-send-max-retries metadata-expiry-ms "
    "request-timeout-ms retry-backoff-ms socket-buffer-size"
)
"""The tuning options of Kafka's tool, which are accepted without effect."""


def main(argv: list[str]) -> None:
    options = Options("kafka-console-producer", "Write each line of the input to a topic.", ["--producer.config"])
    add = options.add_argument
    add("--broker-list", dest="brokers")
    add("--property", "--reader-property", type=pair, action="append", default=[])
    add("--producer-property", "--command-property", dest="client_properties", type=pair, action="append")
    add("--compression-codec", nargs="?", const="gzip")
    options.values("topic request-required-acks reader-config")
    options.values(f"timeout {TUNING}", LONG)
    options.values("line-reader", _reader_class)
    options.flags("sync")
    args = options.parse_args(argv)
    topic, properties = required(args, "topic"), client_properties(args)
    acks = args.request_required_acks or properties.get("acks", "all")
    codec = args.compression_codec or properties.get("compression.type", "none")
    for what, value, known in (("acks", acks, ACKS), ("compression", codec, CODECS)):
        if value not in known:
            raise Usage(f"{what} is {value!r}: use one of {', '.join(known)}")
    reader = LineReader(properties_in(args.reader_config) | dict(args.property))
    idempotent = is_enabled(properties, "enable.idempotence")
    with connect(args, "console-producer") as client:
        producer = Producer(client, acks=ACKS[acks], compression=CODECS[codec], idempotent=idempotent, told=_ignore)
        try:
            _send(source_of(sys.stdin.buffer, client, producer, Utf8()), reader, producer, topic, args.sync)
        except ClientError as error:
            raise Failed(f"Error when sending message to topic {topic}: {cause(error)}") from None


def _reader_class(name: str) -> str:
    if not name.endswith("LineMessageReader"):
        raise Usage("there is no Java here: the only --line-reader is LineMessageReader; see odradek produce --help")
    return name


def _ignore(delivery: object) -> None:
    """Ignore a delivery: Kafka's tool prints nothing for a record."""


def _send(source: Source, reader: LineReader, producer: Producer, topic: str, one_by_one: bool) -> None:
    typed = sys.stdin.isatty()
    try:
        print(">" * typed, end="", flush=True)
        for number, line in enumerate(source.lines(), 1):
            producer.put(topic, None, reader.record(line.removesuffix(b"\r"), number))
            if one_by_one or typed:
                producer.flush()
                print(">" * typed, end="", flush=True)
    except BadInput as error:
        producer.flush()
        raise Failed(str(error)) from None
    producer.flush()


class LineReader:
    """A `LineReader` parses input lines as Kafka's LineMessageReader does. A full line is `headers TAB key TAB value`;
    the properties say which parts there are (KIP-798, KIP-810)."""

    def __init__(self, properties: Mapping[str, str]) -> None:
        marks = {
            "key.separator": "\t",
            "headers.delimiter": "\t",
            "headers.separator": ",",
            "headers.key.separator": ":",
        }
        self._marks = {name: os.fsencode(properties.get(name, mark)) for name, mark in marks.items()}
        self._on = {name for name in ("parse.key", "parse.headers", "ignore.error") if is_switched_on(properties, name)}
        self._null = os.fsencode(properties["null.marker"]) if "null.marker" in properties else None
        if not all(self._marks.values()):
            raise Usage("a separator cannot be empty")
        try:
            self._between_headers = re.compile(self._marks["headers.separator"])
        except re.error as error:
            raise Usage(f"headers.separator is an invalid regex: {error}") from None

    def record(self, line: bytes, number: int) -> Record:
        """Parse one line into a record. Raises `BadInput`, which names the line's `number`."""
        key = text = None
        if "parse.headers" in self._on:
            text, line = self._cut(line, "headers.delimiter", number)
        if "parse.key" in self._on:
            key, line = self._cut(line, "key.separator", number)
        headers: list[RecordHeader] = []
        for part in () if text is None or text == self._null else self._between_headers.split(text):
            name, value = self._cut(part or b"", "headers.key.separator", number)
            headers.append((value, None) if name is None else (name, self._nullable(value)))
        return Record(0, int(time() * 1000), self._nullable(key), self._nullable(line), tuple(headers))

    def _cut(self, text: bytes, mark: str, number: int) -> tuple[bytes | None, bytes]:
        before, found, after = text.partition(self._marks[mark])
        if found:
            return before, after
        if "ignore.error" in self._on:
            return None, text
        shown = text[:200].decode(errors="replace")
        raise BadInput(f"No {mark.replace('.', ' ')} found on line number {number}: {shown!r}")

    def _nullable(self, text: bytes | None) -> bytes | None:
        return None if text == self._null else text
