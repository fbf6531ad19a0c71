"""This module compares AppendMirrors and CheckpointMirrors with their contract in `core/wire/mirrors.py`."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import CONTROL_BIT, DELETE_HORIZON_BIT, GZIP, TRANSACTIONAL_BIT, ZSTD, parse, scan
from odradek.core.records.build import Record, build
from odradek.core.records.read import records
from odradek.core.wire import mirrors as wire
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.connections import ControllerConnections, errors_in
from odradek.sim.walkthroughs.mirror.batches import (
    FOREIGN_PRODUCER,
    PlacedTopic,
    mirror_append,
    mirror_change,
    with_header,
)
from odradek.sim.walkthroughs.mirror.migration import ORDERS, TOPIC
from odradek.sim.world.bucket import damaged

CORRUPT: Final = ErrorCode.CORRUPT_MESSAGE
OUT_OF_RANGE: Final = ErrorCode.OFFSET_OUT_OF_RANGE
INVALID_HEADERS: Final[tuple[dict[str, int], ...]] = (
    {"magic": 3},
    {"length": 48},
    {"count": -1},
    {"count": 3},
    {"count": 0, "last_offset_delta": -1},
    {"base_offset": -1},
    {"base_offset": 2**62 + 1},
    {"attributes": 5},
    {"attributes": TRANSACTIONAL_BIT, "producer_epoch": 0},
    {"attributes": TRANSACTIONAL_BIT, "producer_id": FOREIGN_PRODUCER},
    {"producer_id": 2**63 - 1},
    {"attributes": CONTROL_BIT | GZIP},
)
"""The values that make a batch of two records corrupt, although its checksum fits."""


class AppendCase(NamedTuple):
    """An append, and its result."""

    what: str
    taken: list[bytes]
    """The first batches of the request, which the log must take or ignore."""
    rest: bytes = b""
    """The bytes after them, which it must not take."""
    error: ErrorCode = ErrorCode.NONE
    fields: Mapping[str, int] = {}
    fills_to: int = 0
    """The offset up to which the log must be filled after the batches."""


class AppendModel:
    """A mirrored partition, with the state that the contract gives it."""

    def __init__(self, client: SandboxClient) -> None:
        self.client = client
        self.generation = PlacedTopic(client, TOPIC).generation
        self.status = wire.MirrorStatus(log_start_offset=0, end_offset=0)
        self.records: list[Record] = []
        self.check(AppendCase("the first batch", [self.batch(2)]))

    def batch(self, distance: int = 0, count: int = 2, value_bytes: int = 20, **header: Any) -> bytes:
        """Build a batch of two offsets, at this distance from the end. It may begin a new epoch of the source."""
        base = self.status.end_offset + distance
        rows = [record._replace(offset=base + record.offset) for record in self.client.new_records(count, value_bytes)]
        header.setdefault("leader_epoch", self.status.source_epoch + self.client.sandbox.happens(0.4))
        return bytes(build(rows, base_offset=base, last_offset=base + 1, **header))

    def cases(self) -> list[Callable[[int], AppendCase]]:
        """Return functions that build each kind of append for the current end offset."""
        batch, out_of_order = self.batch, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
        empty_marker = {"attributes": TRANSACTIONAL_BIT | CONTROL_BIT | GZIP, "producer_id": FOREIGN_PRODUCER}

        def invalid(header: dict[str, int], end: int) -> AppendCase:
            return AppendCase(f"a header with {header}", [], with_header(batch(), **header), CORRUPT)

        return [
            *(partial(invalid, header) for header in INVALID_HEADERS),
            lambda end: AppendCase(
                "old batches and gaps", [batch(-2), batch(), batch(3, compression=ZSTD), batch(5, 1)]
            ),
            lambda end: AppendCase("an empty batch across the end", [batch(-1, 0)]),
            lambda end: AppendCase("an emptied transaction", [with_header(batch(0, 0), attributes=TRANSACTIONAL_BIT)]),
            lambda end: AppendCase("an old, empty marker", [with_header(batch(-2, 0), **empty_marker), batch()]),
            lambda end: AppendCase("a delete horizon", [batch(delete_horizon=self.client.sandbox.now_ms + 5)]),
            lambda end: AppendCase("no leader epoch", [batch(leader_epoch=-7)]),
            lambda end: AppendCase("a gap at the end", [batch()], fields={"fill_to": end + 5}, fills_to=end + 5),
            lambda end: AppendCase("a cut last batch", [batch()], batch(2)[:-1], fields={"fill_to": end + 9}),
            lambda end: AppendCase(
                "a damaged later batch", [batch(leader_epoch=self.status.source_epoch)], damaged(batch(2))
            ),
            lambda end: AppendCase("a start inside the batch", [batch()], fields={"source_start": end + 1}),
            lambda end: AppendCase("a start at the end", [], fields={"source_start": end}),
            lambda end: AppendCase(
                "a far batch", [], batch(2**31, leader_epoch=self.status.source_epoch), fills_to=end + 2**31
            ),
            lambda end: AppendCase("a far end", [], fields={"fill_to": end + 2**40}, fills_to=end + 2**31),
            lambda end: AppendCase("a report", [], batch(), fields={"expected_end": wire.ANY, "resets": 5}),
            lambda end: AppendCase("a wrong checksum", [], damaged(batch()), CORRUPT),
            lambda end: AppendCase("16 bytes", [], batch()[:16], CORRUPT),
            lambda end: AppendCase("a cut header", [], batch()[:60], CORRUPT),
            lambda end: AppendCase(
                "a large marker", [], with_header(batch(0, 2, 2000), attributes=CONTROL_BIT), CORRUPT
            ),
            lambda end: AppendCase(
                "format 1", [], with_header(batch(), magic=1)[:17], ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT
            ),
            lambda end: AppendCase("records across the end", [], batch(-1), OUT_OF_RANGE),
            lambda end: AppendCase("the highest offset", [], batch(2**62 - end), OUT_OF_RANGE),
            lambda end: AppendCase("too far an end", [], b"", OUT_OF_RANGE, {"fill_to": end + 2**40 + 1}),
            lambda end: AppendCase("a start after the batch", [], batch(), OUT_OF_RANGE, {"source_start": end + 2}),
            lambda end: AppendCase("a start after a gap", [], batch(1), OUT_OF_RANGE, {"source_start": end + 1}),
            lambda end: AppendCase("a start after the end", [], b"", OUT_OF_RANGE, {"source_start": end + 1}),
            lambda end: AppendCase("another end", [], batch(), out_of_order, {"expected_end": end - 1}),
            lambda end: AppendCase("an earlier reset", [], batch(), out_of_order, {"resets": -1}),
            lambda end: AppendCase("a later reset", [], batch(), ErrorCode.UNKNOWN_LEADER_EPOCH, {"resets": 1}),
        ]

    def check(self, case: AppendCase) -> None:
        """Send an append with a drawn report, and compare the result, the status and the new records."""
        client, sandbox, status = self.client, self.client.sandbox, self.status
        rng, old_end = sandbox.rng, status.end_offset
        fields = {
            "expected_end": old_end,
            "source_end": rng.choice((-1, 0, old_end + 9)),
            "current_ms": sandbox.now_ms - rng.choice((0, 0, 5000)),
            "problem": rng.choice(("", "p" * 256)),
            "records": b"".join(case.taken) + case.rest,
        }
        request = mirror_append(TOPIC, self.generation, **{**fields, **case.fields})
        (result,) = client.once(request, ORDERS).topics[0].partitions
        self._apply(case, request.topics[0].partitions[0])
        promised = wire.MirrorPosition(error_code=case.error, error_message=result.error_message)
        (described,) = client.succeed(wire.DescribeMirrorsRequest(with_partitions=True), ORDERS).topics[0].partitions
        if status.log_start_offset == status.end_offset and described.source_epoch == -1:
            status.source_epoch = -1  # An empty log need not know the epoch of its last batch.
        if case.error in (ErrorCode.NONE, OUT_OF_RANGE, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER):
            for name in ("resets", "log_start_offset", "end_offset", "high_watermark", "source_epoch", "current_ms"):
                setattr(promised, name, getattr(status, name))
        sandbox.expect(f"the result of {case.what}", result, promised)
        status.reported_ms = described.reported_ms
        sandbox.expect(f"the status after {case.what}", described, status)
        if case.taken:
            headers = [header for _, header in scan(bytes(client.fetch(ORDERS, status.end_offset - 1).records))]
            sandbox.require(
                not any(header.attributes & DELETE_HORIZON_BIT for header in headers), "a delete horizon is kept"
            )
            sandbox.expect(f"the records after {case.what}", client.read(ORDERS), self.records)

    def _apply(self, case: AppendCase, sent: wire.MirrorAppend) -> None:
        status = self.status
        status.problem = sent.problem[:255]
        if sent.source_end != -1:
            status.source_end = sent.source_end
        if sent.resets == 0:
            status.current_ms = max(status.current_ms, sent.current_ms)
        if not case.error:
            status.log_start_offset = max(status.log_start_offset, min(sent.source_start, status.end_offset))
        for batch in case.taken:
            if parse(batch).base_offset >= status.end_offset:
                self.records += records(batch)
            status.end_offset = parse(batch).next_offset
            status.source_epoch = max(-1, parse(batch).leader_epoch)
        status.end_offset = status.high_watermark = status.last_stable_offset = max(status.end_offset, case.fills_to)
        self.records = [record for record in self.records if record.offset >= status.log_start_offset]

    def check_metrics(self) -> None:
        status, metrics = self.status, self.client.cluster.metrics()
        promised = {
            "lag_records": None if status.source_end == -1 else max(0, status.source_end - status.end_offset),
            "current_timestamp_seconds": status.current_ms / 1000,
            "report_timestamp_seconds": status.reported_ms / 1000,
            "stopped": int(bool(status.problem)),
        }
        actual = {name: metrics.value(f"odradek_mirror_{name}", topic=TOPIC, partition=0) for name in promised}
        self.client.sandbox.expect("the metrics of the copy", actual, promised)


def _check_late_checkpoints(client: SandboxClient) -> None:
    """A checkpoint is stored only if it replaces the current one, in the current leader epoch and state."""
    PlacedTopic(client, "fresh")
    metadata = client.cluster.running["w1"].broker.metadata
    controller = ControllerConnections(client.cluster)
    cases: list[tuple[dict[str, Any], int, bool]] = [
        ({"version": 1}, 1, False),
        ({"leader_epoch": 1}, 1, False),
        ({"partition_index": 1}, 1, False),
        ({"topic_id": metadata.image.topics["plain"].topic_id}, 1, False),
        ({"sealed": True}, 1, False),
        ({"source_epochs": (wire.SourceEpoch(),) * 17}, 1, False),
        ({}, 1001, False),
        ({}, 1000, True),
        ({"version": 1, "source_epochs": (wire.SourceEpoch(),) * 16}, 1, True),
    ]
    for fields, count, is_stored in cases:
        applied = metadata.applied
        checkpoint = wire.MirrorCheckpoint(**{"topic_id": metadata.image.topics["fresh"].topic_id, **fields})
        controller.once(wire.CheckpointMirrorsRequest(partitions=(checkpoint,) * count))
        client.sandbox.expect(f"whether {count} of {checkpoint} are stored", metadata.applied > applied, is_stored)


def check_appends(client: SandboxClient) -> None:
    """Every kind of valid and invalid append has the result, the status and the metrics that the contract gives it. The
    time of a compacted copy is stored eight times in `delete.retention.ms`, and a reset forgets it."""
    sandbox = client.sandbox
    client.cluster.restart(limits={"work_per_turn": sandbox.rng.choice((15, 23, 10_000))})
    model = AppendModel(client)
    cases = model.cases()
    for number, case in enumerate(sandbox.rng.sample(cases, len(cases))):
        model.check(case(model.status.end_offset))
        if model.status.log_start_offset == model.status.end_offset:
            model.check(AppendCase("a batch for an empty log", [model.batch()]))
        if number % 4 == 0:
            model.check_metrics()
    client.create_topic("plain")
    errors = [errors_in(client.once(mirror_append("plain", model.generation + newer))) for newer in (0, 1)]
    sandbox.expect(
        "the errors for a known and an unknown generation", errors, ["PRODUCER_FENCED", "UNKNOWN_LEADER_EPOCH"]
    )

    table = PlacedTopic(client, "table", {"cleanup.policy": "compact", "delete.retention.ms": 8000})

    def report(current_ms: int) -> int:
        response = client.succeed(mirror_append("table", table.generation, current_ms=current_ms))
        sandbox.sleep(50)
        return int(response.topics[0].partitions[0].current_ms)

    for current_ms in (0, 999, 1000, 1999):
        report(current_ms)
    client.cluster.crash()
    sandbox.expect("the reported time after a crash", report(-1), 1000)
    position = client.succeed(mirror_append(TOPIC, model.generation)).topics[0].partitions[0]
    sandbox.expect(
        "the epoch and the records after a crash",
        (position.source_epoch, client.read(ORDERS)),
        (model.status.source_epoch, model.records),
    )
    reset = mirror_change("table", wire.RESET, table.generation, partitions=(wire.MirrorStart(),))
    client.change(wire.AlterMirrorsRequest(topics=(reset,)))
    sandbox.expect("the reported time after a reset", report(3000), -1)

    _check_late_checkpoints(client)

    producer: dict[str, Any] = {"producer_id": FOREIGN_PRODUCER + 1, "producer_epoch": 0, "base_sequence": 0}
    last_batch = model.batch(**producer)
    client.succeed(mirror_append(TOPIC, model.generation, expected_end=position.end_offset, records=last_batch))
    client.change(wire.AlterMirrorsRequest(topics=(mirror_change(TOPIC, wire.PROMOTE, wire.ANY),)))
    retried = client.append(ORDERS, client.new_records(2), None, **producer)
    sandbox.expect("the offset of a batch that a moved producer retries", retried[0].offset, position.end_offset)
