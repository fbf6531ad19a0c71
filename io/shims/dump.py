"""This shim implements `kafka-dump-log.sh` for segments. `odradek log dump` shows the other files of a node."""

import argparse
import json
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path

from odradek.core.errors import Refused
from odradek.core.records.batch import CODEC_NAMES, CREATE_TIME, SEQUENCES, Header
from odradek.core.records.read import Record, records
from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.shims.options import INT, Options, required
from odradek.io.tools.offline.batches import Remainder, StoredBatch, batches
from odradek.io.tools.offline.decoding import DECODED_TOPICS, record_rows
from odradek.io.tools.offline.directory import segment_file

DECODERS = {
    "cluster-metadata": "metadata",
    "offsets": "offsets",
    "transaction-log": "transactions",
    "share-group-state": "shares",
}


def main(argv: list[str]) -> None:
    options = Options("kafka-dump-log", "Show the batches and records of segment files.", None)
    options.values("files", lambda text: [Path(name) for name in text.split(",")])
    options.values("max-bytes", INT, 2**63)
    options.flags("print-data-log deep-iteration skip-record-metadata")
    options.flags("verify-index-only index-sanity-check")  # In Kafka too, these three concern only index files.
    options.values("max-message-size", INT)
    for part in ("key", "value"):
        options.add_argument(f"--{part}-decoder-class", nargs="?", type=_decoder_class)
    options.refuse("remote-log-metadata-decoder", "Odradek stores no such records")
    for option, name in DECODERS.items():
        options.add_argument(f"--{option}-decoder", dest="topic", action="store_const", const=DECODED_TOPICS[name])
    args = options.parse_args(argv)
    for path in required(args, "files"):
        segment = segment_file(path)
        if segment is None and not path.is_fifo():
            raise Failed(f"{path} is not named like a segment: odradek log dump shows the other files of a node")
        path.stat()
        stored = batches(path)
        first = list(islice(stored, 1))
        base = next((batch.header.base_offset for batch in first if isinstance(batch, StoredBatch)), 0)
        print(f"Dumping {path}\nLog starting offset: {base if segment is None else segment.base}")
        try:
            for line in _lines(path, chain(first, stored), args):
                print(line)
        except Refused as refused:
            raise Failed(f"{path}: {refused.message}") from None


def _decoder_class(name: str) -> str:
    if not name.endswith(".StringDecoder"):
        raise argparse.ArgumentTypeError("there is no Java here: the only decoder is StringDecoder")
    return name


def _lines(path: Path, stored: Iterable[StoredBatch | Remainder], args: argparse.Namespace) -> Iterator[str]:
    for batch in stored:
        if isinstance(batch, Remainder):
            yield f"Found {batch.size} invalid bytes at the end of {path.name}"
        elif batch.at + batch.header.size > args.max_bytes:
            return
        else:
            yield _batch(batch)
            if not batch.damage and (args.deep_iteration or args.print_data_log or args.topic):
                yield from _records(batch, args)


def _timestamp_type(header: Header) -> str:
    return "CreateTime" if header.timestamp_type == CREATE_TIME else "LogAppendTime"


def _batch(batch: StoredBatch) -> str:
    head = batch.header
    horizon = ".empty" if head.delete_horizon is None else f"[{head.delete_horizon}]"
    codec = dict(enumerate(("none", *CODEC_NAMES[1:]))).get(head.compression, head.compression)
    return (
        f"baseOffset: {head.base_offset} lastOffset: {head.last_offset} count: {head.count} "
        f"baseSequence: {head.base_sequence} lastSequence: {head.last_sequence} producerId: {head.producer_id} "
        f"producerEpoch: {head.producer_epoch} partitionLeaderEpoch: {head.leader_epoch} "
        f"isTransactional: {json.dumps(head.is_transactional)} isControl: {json.dumps(head.is_control)} "
        f"deleteHorizonMs: OptionalLong{horizon} position: {batch.at} {_timestamp_type(head)}: {head.max_timestamp} "
        f"size: {head.size} magic: {head.magic} compresscodec: {codec} crc: {head.crc} "
        f"isvalid: {json.dumps(not batch.damage)}"
    )


def _records(batch: StoredBatch, args: argparse.Namespace) -> Iterator[str]:
    """Yield a line for each record of the batch. A record with credentials is shown decoded and without them, as by
    `odradek log dump`."""
    for record, row in zip(records(batch.data), record_rows(batch, args.topic), strict=True):
        parts = [] if args.skip_record_metadata else [_record_metadata(batch.header, record)]
        if "coordinator_epoch" in row:
            parts.append(f"endTxnMarker: {row['type']} coordinatorEpoch: {row['coordinator_epoch']}")
        elif args.topic or (args.print_data_log and "type" in row):
            parts.append(f"payload: {json.dumps(row, separators=(',', ':'))}")
        elif args.print_data_log:
            named = ("key", record.key), ("payload", record.value)
            parts += [f"{name}: {_text(data)}" for name, data in named if data is not None]
        yield f"| {' '.join(parts)}"


def _record_metadata(head: Header, record: Record) -> str:
    key, value = (-1 if data is None else len(data) for data in (record.key, record.value))
    sequence = -1 if head.base_sequence < 0 else (head.base_sequence + record.offset - head.base_offset) % SEQUENCES
    return (
        f"offset: {record.offset} {_timestamp_type(head)}: {record.timestamp} keySize: {key} valueSize: {value} "
        f"sequence: {sequence} headerKeys: [{','.join(_text(name) for name, _ in record.headers)}]"
    )


def _text(data: bytes) -> str:
    return shown(data.decode(errors="replace"))
