"""This module draws a log with interleaved transactions and unordered timestamps, and works out what readers get."""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.records.batch import Header, parse, scan
from odradek.core.records.build import build
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.mirror.batches import FOREIGN_PRODUCER, marker_at

PRODUCERS: Final = 3


class Transaction(NamedTuple):
    """A transaction in a log, with the headers of its batches."""

    batches: list[Header]
    marker: int | None
    """The offset of its marker; None while it is open."""
    commits: bool


def draw_batches(client: SandboxClient, count: int, gap_share: float) -> list[bytes]:
    """Draw about `count` batches from offset 0 on, in which all transactions end. `gap_share` of them are empty."""
    rng = client.sandbox.rng
    batches: list[bytes] = []
    open_producers: dict[int, None] = {}
    while len(batches) < count or open_producers:
        offset = parse(batches[-1]).next_offset if batches else 0
        producer_id = FOREIGN_PRODUCER + rng.randrange(PRODUCERS)
        newest_ms = client.sandbox.now_ms - offset // 2  # The largest timestamp changes when old records are deleted.
        if producer_id in open_producers and rng.random() < 0.5:
            del open_producers[producer_id]
            batches.append(marker_at(offset, producer_id, newest_ms - 30, commit=rng.random() < 0.5))
        elif rng.random() < gap_share:
            for empty in range(offset, offset + rng.randint(1, 3)):
                batches.append(bytes(build([], base_offset=empty, last_offset=empty, leader_epoch=0)))
        else:
            records = [
                record._replace(offset=offset + record.offset, timestamp=newest_ms - rng.randrange(30))
                for record in client.new_records(rng.randint(1, 3), 40)
            ]
            header: dict[str, Any] = {}
            if len(batches) < count and rng.random() < 0.7:
                open_producers[producer_id] = None
                header = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
            batches.append(bytes(build(records, base_offset=offset, leader_epoch=0, **header)))
    return batches


def split(data: bytes) -> list[bytes]:
    """Return the batches in these bytes."""
    return [data[at : at + header.size] for at, header in scan(data)]


def transactions_in(batches: Iterable[bytes]) -> list[Transaction]:
    """Return the transactions that have records in a log."""
    ended = []
    still_open: dict[int, list[Header]] = {}
    for batch in batches:
        header = parse(batch)
        if header.is_control and header.producer_id in still_open:
            outcome = read_marker(batch)
            assert outcome is not None
            ended.append(Transaction(still_open.pop(header.producer_id), header.base_offset, outcome.commit))
        elif header.is_transactional and not header.is_control:
            still_open.setdefault(header.producer_id, []).append(header)
    return ended + [Transaction(headers, marker=None, commits=False) for headers in still_open.values()]
