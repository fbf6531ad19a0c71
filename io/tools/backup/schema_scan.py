"""This module finds the schema ids in the files of a topic that a backup has just written."""

import os
from pathlib import Path

from odradek.core.records.batch import HEADER_BYTES, parse
from odradek.io.client import TopicPartition
from odradek.io.tools.backup.archive import SavedTopic, files_of, log_path
from odradek.io.tools.values.schema_ids import TopicScan


def scan_files(home: Path, name: str, topic: SavedTopic, *, is_sample: bool) -> TopicScan:
    """Scan all batches, or only a sample and the last batch of each partition. Raises OSError."""
    scan = TopicScan()
    for number, log in enumerate(topic.logs):
        for file, _ in files_of(log_path(home, topic.folder, number), log):
            with file.open("rb") as opened:
                while head := opened.read(HEADER_BYTES):
                    header = parse(head)
                    if not is_sample or header.next_offset > log.last_offset or scan.is_sampled(header.size):
                        scan.add_batch(TopicPartition(name, number), head + opened.read(header.size - HEADER_BYTES))
                    else:
                        opened.seek(header.size - HEADER_BYTES, os.SEEK_CUR)
    return scan
