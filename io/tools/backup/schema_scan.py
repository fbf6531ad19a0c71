"""This module finds the schema ids in a saved topic: in the files of a backup, or in a bucket."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from odradek.core.offline.restore.lost_logs import LostLog
from odradek.core.records.batch import HEADER_BYTES, parse
from odradek.core.types import Buffer
from odradek.io.client import TopicPartition
from odradek.io.tools.backup.archive import SavedTopic, files_of, log_path
from odradek.io.tools.values.schema_ids import TopicScan


def scan_files(home: Path, name: str, topic: SavedTopic) -> TopicScan:
    """Scan all batches: a sample would miss a schema that few records use. Raises OSError."""
    scan = TopicScan()
    for number, log in enumerate(topic.logs):
        for file, _ in files_of(log_path(home, topic.folder, number), log):
            with file.open("rb") as opened:
                while head := opened.read(HEADER_BYTES):
                    scan.add_batch(TopicPartition(name, number), head + opened.read(parse(head).size - HEADER_BYTES))
    return scan


def scan_bucket(name: str, logs: Sequence[LostLog]) -> TopicScan:
    """Scan all objects of a topic. Raises `Failed`."""
    scan = TopicScan()
    for number, log in enumerate(logs):
        for batch in batches_in(log.batches(log.start)):
            scan.add_batch(TopicPartition(name, number), batch)
    return scan


def batches_in(chunks: Iterable[Buffer]) -> Iterator[Buffer]:
    """Split buffers of whole batches."""
    for chunk in chunks:
        rest = memoryview(chunk)
        while rest:
            size = parse(rest).size
            yield rest[:size]
            rest = rest[size:]
