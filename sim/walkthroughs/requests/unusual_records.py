"""This walkthrough compacts records of unusual shapes (`docs/using/topics.md`): valid ones that few clients write,
and malformed ones that a topic has stored with `record.validation.enable=false`."""

from collections.abc import Mapping
from typing import Any, Final

from odradek.core.records.batch import GZIP, NONE
from odradek.core.records.build import Record
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.kafka_numbers import ACKS_ALL
from odradek.sim.walkthroughs.requests.batches import batch_of, changed, compressed, padded, record_bytes, sized, varint
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world.worker import KILLED

COMPACTED: Final = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}
SEGMENT_MS: Final = 1000
PASSES_MS: Final = 4000
"""The time in which every log is compacted, and compacted again for its expired tombstones."""

PASS_FAILED: Final = "compaction failed"


def unusual_records_survive_compaction(sandbox: Sandbox) -> None:
    """Compaction distinguishes long keys, and keeps every field of the newest record of each. It keeps a batch that it
    cannot read unchanged, together with the tombstones after it."""
    client = SandboxClient(SandboxCluster(sandbox, nodes=1))
    for timestamp_type in ("CreateTime", "LogAppendTime"):
        client.create_topic(
            timestamp_type, partitions=1, settings={"message.timestamp.type": timestamp_type, "segment.ms": SEGMENT_MS}
        )
        _check_valid_records(client, (timestamp_type, 0))
    _check_malformed_records(client)


def _produce(client: SandboxClient, partition: NamedPartition, batch: bytes) -> int:
    """Produce a batch, and return its log append time, or -1."""
    response = client.succeed(messages.produce(partition, batch, ACKS_ALL), partition, messages.BY_NAME)
    return int(messages.produced(response).log_append_time_ms)


def _compact(client: SandboxClient, name: str) -> None:
    """Close the segment of each partition by a further record, and wait until compaction has run."""
    client.sandbox.sleep(2 * SEGMENT_MS)
    for index in range(client.topics()[name]):
        client.produce((name, index))
    client.configure(name, COMPACTED)
    checked = len(client.cluster.logged(PASS_FAILED))
    client.sandbox.sleep(PASSES_MS)
    # The simulator sometimes kills the worker. The broker then pauses, and each further failure doubles the pause.
    while pauses_ms := _pauses_after_kills(client.cluster.logged(PASS_FAILED)[checked:]):
        checked = len(client.cluster.logged(PASS_FAILED))
        client.sandbox.sleep(max(pauses_ms) + PASSES_MS)


def _pauses_after_kills(failures: list[Mapping[str, Any]]) -> list[int]:
    """Return the pause in milliseconds that the broker has logged for each pass whose worker was killed."""
    return [failure["after_ms"] for failure in failures if failure["why"] == KILLED]


def _check_valid_records(client: SandboxClient, partition: NamedPartition) -> None:
    """The lengths of the keys need one to three bytes, and keys of the same length differ only in their last byte."""
    sandbox = client.sandbox
    keys = [b"", *(bytes(size - 1) + last for size in (1, 63, 64, 200, 8192) for last in (b"a", b"b"))]
    headers = ((b"null", None), (b"", b""))
    records = [
        Record(
            offset, sandbox.now_ms - sandbox.rng.randint(100, 300), key, bytes(sandbox.rng.choice((0, 63, 64))), headers
        )
        for offset, key in enumerate(sandbox.rng.sample(keys * 2, 2 * len(keys)))
    ]
    append_time = _produce(client, partition, batch_of(records, sandbox.rng.choice((NONE, GZIP))))
    if append_time >= 0:
        records = [record._replace(timestamp=append_time) for record in records]
    _compact(client, partition[0])
    # Exactly the newest record of each key stays, and a lookup by time finds the first of those that is not older.
    newest = sorted({record.key: record for record in records}.values())
    sandbox.expect("the records after compaction", client.read(partition)[:-1], newest)
    for timestamp in sorted({record.timestamp + later for record in newest for later in (0, 1)}):
        first = next((record.offset for record in newest if record.timestamp >= timestamp), len(records))
        sandbox.expect(f"the first offset from the time {timestamp} on", client.offset(partition, timestamp), first)
    written = client.append(partition, [Record(0, sandbox.now_ms, b"", b"", headers)])
    sandbox.expect("the headers of a later record", client.read(partition, written[0].offset)[0].headers, headers)


def _malformed_bodies(record: Record) -> dict[str, bytes]:
    """Return wrong encodings of a record, by what is wrong with each."""
    content = record_bytes(record, record.timestamp)
    return {
        "a negative length": varint(-len(content) - 1) + content,
        "a length beyond the batch": varint(len(content) + 1) + content,
        "a length of six bytes": padded(varint(len(content)), 6) + content,
        "no value after its key": sized(record_bytes(record, record.timestamp, {"value": b"", "headers": b""})),
        "no value after its null key": sized(bytes(3) + padded(sized(None), 3)),
        "a byte after its end": sized(content) + b"\0",
    }


def _check_malformed_records(client: SandboxClient) -> None:
    """Each partition gets a valid record, a malformed one, and a tombstone, all with the same key."""
    sandbox = client.sandbox
    record = Record(0, sandbox.now_ms, b"key", b"value", ())
    bodies = _malformed_bodies(record)
    client.create_topic("unchecked", len(bodies), {"record.validation.enable": "false", "segment.ms": SEGMENT_MS})
    batches = {}
    for index, (fault, body) in enumerate(bodies.items()):
        codec = sandbox.rng.choice((NONE, GZIP))
        batches[fault] = batch_of([record], codec, compressed(body, codec))
        for batch in (batch_of([record]), batches[fault], batch_of([record._replace(value=None)])):
            _produce(client, ("unchecked", index), batch)
    _compact(client, "unchecked")
    client.cluster.maybe_crash()
    # Compaction removes the valid record, and keeps the malformed one and the tombstone.
    for index, (fault, batch) in enumerate(batches.items()):
        partition = ("unchecked", index)
        stored = bytes(client.fetch(partition, 0).records)
        sandbox.require(
            changed(batch_of([record]), leader_epoch=0) not in stored, f"a record with {fault} stops compaction"
        )
        sandbox.require(changed(batch, base_offset=1, leader_epoch=0) in stored, f"a record with {fault} is not kept")
        tombstone = record._replace(offset=2, value=None)
        sandbox.expect(f"the tombstone after a record with {fault}", client.read(partition, 2)[0], tombstone)
