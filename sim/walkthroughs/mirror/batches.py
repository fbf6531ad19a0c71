"""This module builds the requests with which a walkthrough itself fills a mirrored topic, and the batches in them.

A mirrored topic takes batches as they are. So this is also the way to make a log with any gaps, producers and markers.
"""

from collections.abc import Iterable
from typing import Any, Final

from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.records.batch import HEADER_BYTES, pack, parse, place, seal
from odradek.core.wire import mirrors as wire
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import Settings

FOREIGN_PRODUCER: Final = 1_000_000
"""A producer id that no cluster of a walkthrough issues, nor the next ones."""


def mirror_change(name: str, operation: int, generation: int, **fields: Any) -> wire.MirrorChange:
    """Build an entry of AlterMirrors. `fields` replace the usual owner, source and number of partitions."""
    usual: dict[str, Any] = {
        "owner": b"b" * 16,
        "source_cluster_id": "old",
        "source_topic_id": b"t" * 16,
        "num_partitions": 1,
    }
    return wire.MirrorChange(name=name, operation=operation, generation=generation, **usual | fields)


def mirror_append(name: str, generation: int, **fields: Any) -> wire.AppendMirrorsRequest:
    """Build an AppendMirrors request for one partition."""
    topic = wire.MirrorAppendTopic(name=name, generation=generation, partitions=(wire.MirrorAppend(**fields),))
    return wire.AppendMirrorsRequest(topics=(topic,))


def marker_at(offset: int, producer_id: int, timestamp: int, *, commit: bool) -> bytes:
    """Build the marker that ends a transaction."""
    batch = marker_batch(TxnMarker(producer_id, 0, commit, 0), timestamp)
    place(batch, offset, 0)
    return bytes(batch)


def with_header(batch: bytes, /, **fields: int) -> bytes:
    """Return a batch with other values in its header, and the checksum that fits them."""
    changed = bytearray(pack(parse(batch)._replace(**fields)) + batch[HEADER_BYTES:])
    if "length" not in fields:
        seal(changed)
    return bytes(changed)


class PlacedTopic:
    """A new mirrored topic, whose first partition the walkthrough fills. `fields` are those of `mirror_change`."""

    def __init__(self, client: SandboxClient, name: str, settings: Settings | None = None, **fields: Any) -> None:
        self.client = client
        self.name = name
        self.end = 0
        configs = tuple(wire.MirrorSetting(name=key, value=str(value)) for key, value in (settings or {}).items())
        change = mirror_change(name, wire.ATTACH, 0, configs=configs, **fields)
        self.generation: int = client.succeed(wire.AlterMirrorsRequest(topics=(change,))).topics[0].generation

    def append(self, batches: Iterable[bytes], source_start: int = -1) -> None:
        """Advance the log start to `source_start`, and append batches at their own offsets."""
        records = b"".join(batches)
        request = mirror_append(
            self.name, self.generation, expected_end=self.end, records=records, source_start=source_start
        )
        self.end = self.client.succeed(request, (self.name, 0)).topics[0].partitions[0].end_offset

    def promote(self) -> None:
        self.client.change(wire.AlterMirrorsRequest(topics=(mirror_change(self.name, wire.PROMOTE, wire.ANY),)))
        self.client.sandbox.sleep(100)
